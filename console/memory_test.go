package console

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"objstore/console/internal/ui"
	"objstore/iam"
)

// holdDownloads starts downloads that stall, until one is refused. The result ends them.
func (f *fixture) holdDownloads(cookie option) (end func()) {
	var downloads sync.WaitGroup
	const attempts = minMemoryBytes / ui.RequestCost
	started := make(chan struct{})
	ended := make(chan int, attempts)
	release := make(chan struct{})
	end = sync.OnceFunc(func() {
		close(release)
		downloads.Wait()
	})
	f.Cleanup(end)
	f.serve = func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusOK)
		started <- struct{}{}
		<-release
	}
	for range attempts {
		downloads.Go(func() { ended <- f.send(http.MethodGet, "/console/download?bucket=data&key=k", nil, cookie).Code })
		select {
		case <-started:
		case status := <-ended:
			if status != http.StatusServiceUnavailable {
				f.Fatalf("a download past the user's share got status %d", status)
			}
			return end
		}
	}
	f.Fatal("one user got all of the console's memory")
	return nil
}

func TestStalledTransfersLeaveRoomForOtherUsers(t *testing.T) {
	f := newFixture(t, false)
	alice := f.iam.AddUser("alice", iam.Change{})
	first, _ := f.signIn(alice)
	second, _ := f.signIn(alice)
	end := f.holdDownloads(first)
	if f.signedIn(second) {
		t.Error("a second session gave the user a second share")
	}
	bob, _ := f.signIn(f.iam.AddUser("bob", iam.Change{}))
	f.holdDownloads(bob)
	if root, _ := f.signIn(f.iam.Root()); !f.signedIn(root) {
		t.Error("two users shut root out")
	}
	end()
	if !f.signedIn(second) {
		t.Error("finished downloads kept their memory")
	}
}

func TestAnAnswerPastTheBudgetIsRefused(t *testing.T) {
	f := newFixture(t, false)
	cookie, _ := f.signIn(f.iam.Root())
	f.status, f.body = http.StatusOK, strings.Repeat(" ", minMemoryBytes/ui.DecodedCost)
	for _, page := range []string{"users", "objects"} {
		w := f.send(http.MethodGet, ui.URL(page, "bucket", "data"), nil, cookie)
		if w.Code != http.StatusInsufficientStorage || !strings.Contains(w.Body.String(), ">This page needs more memory") {
			t.Errorf("%s has status %d and shows:\n%.3000s", page, w.Code, w.Body)
		}
	}
}

func TestARequestPastALimitIsToldTheLimit(t *testing.T) {
	f := newFixture(t, false)
	cookie, token := f.signIn(f.iam.Root())
	for limit, c := range map[string]struct{ page, body string }{
		"1.0 MiB":         {"buckets", strings.Repeat("a", maxFormBytes+1)},
		"4.0 KiB":         {"sign-in", strings.Repeat("a", maxSignInBytes+1)},
		"32.0 KiB":        {"object/restore?bucket=data", "csrf=" + token + "&target=null:" + strings.Repeat("k", 32<<10)},
		"1000 fields":     {"buckets", strings.Repeat("a&", ui.MaxFields)},
		"1000 parameters": {"buckets?" + strings.Repeat("a&", ui.MaxFields), ""},
		"10000 parts":     {"upload/complete?bucket=data&name=n&upload=u", "[" + strings.Repeat(`"",`, 10_001) + "not read"},
	} {
		w := f.send(http.MethodPost, ui.Root+c.page, nil, cookie, header("X-CSRF-Token", token), func(r *http.Request) {
			r.Body, r.ContentLength = io.NopCloser(strings.NewReader(c.body)), -1
		})
		if !strings.Contains(w.Body.String(), limit) || f.requests.Load() > 0 {
			t.Errorf("past %s: status %d and\n%.3000s", limit, w.Code, w.Body)
		}
	}
}

func TestWorkStopsWhenTheBrowserLeaves(t *testing.T) {
	f := newFixture(t, false)
	cookie, token := f.signIn(f.iam.Root())
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	f.serve = func(http.ResponseWriter, *http.Request) { leave() }
	form := url.Values{"csrf": {token}, "target": slices.Repeat([]string{":key"}, 100)}
	f.send(http.MethodPost, "/console/objects/delete?bucket=data", form, cookie, func(r *http.Request) { *r = *r.WithContext(ctx) })
	if n := f.requests.Load(); n != 1 {
		t.Errorf("the console sent %d requests, but the browser left during the first", n)
	}
}
