package console

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/console/internal/ui"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/iamtest"
	"objstore/internal/oerr"
)

// fixture is a console over a real Authority. Its backend counts the requests that get past the console's checks.
type fixture struct {
	*testing.T
	iam      *iamtest.Cluster
	handler  http.Handler
	now      time.Time
	events   []audit.Event
	requests atomic.Int64 // a page may send several at once
	status   int          // of the backend's responses
	body     string
	serve    http.HandlerFunc // if set, it answers instead
}

func newFixture(t *testing.T, allowHTTP bool) *fixture {
	f := &fixture{T: t, iam: iamtest.New(t, iamtest.Options{}), now: time.Now(), status: http.StatusTeapot}
	backend := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.requests.Add(1)
		if f.serve != nil {
			f.serve(w, r)
			return
		}
		w.WriteHeader(f.status)
		_, _ = w.Write([]byte(f.body))
	})
	var err error
	f.handler, err = New(Config{
		Backend:   ui.Backend{Admin: backend, S3: backend, S3URL: func(*http.Request) string { return "http://localhost:9000" }},
		AllowHTTP: allowHTTP,
		Identify:  f.iam.Authority.Identify,
		Can:       func(*http.Request, *iam.Identity, string, string, string) bool { return true },
		Audit:     func(e audit.Event) { f.events = append(f.events, e) },
		Now:       func() time.Time { return f.now },
	})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

type option = func(*http.Request)

func header(name, value string) option { return func(r *http.Request) { r.Header.Add(name, value) } }
func from(addr string) option          { return func(r *http.Request) { r.RemoteAddr = addr } }
func host(name string) option          { return func(r *http.Request) { r.Host = name } }
func overTLS(r *http.Request)          { r.TLS = &tls.ConnectionState{} }

// listeningOn sets the address on which the node receives the request.
func listeningOn(addr string) option {
	return func(r *http.Request) {
		*r = *r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr))))
	}
}

// send sends a request from a browser on this machine, unless options change that.
func (f *fixture) send(method, target string, form url.Values, options ...option) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(f.Context(), method, target, strings.NewReader(form.Encode()))
	r.Host, r.RemoteAddr = "localhost:9001", "127.0.0.1:40000"
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for _, change := range options {
		change(r)
	}
	w := httptest.NewRecorder()
	f.handler.ServeHTTP(w, r)
	return w
}

func (f *fixture) trySignIn(accessKey, secret string, options ...option) *httptest.ResponseRecorder {
	return f.send(http.MethodPost, "/console/sign-in", url.Values{"access-key": {accessKey}, "secret-key": {secret}}, options...)
}

// signIn returns the cookie and the CSRF token of a new session.
func (f *fixture) signIn(who *iam.Identity) (cookie option, token string) {
	f.Helper()
	value, _, _ := strings.Cut(f.trySignIn(who.AccessKey, string(who.Secret)).Header().Get("Set-Cookie"), ";")
	cookie = header("Cookie", value)
	match := regexp.MustCompile(`name="csrf" value="(\w+)"`).FindStringSubmatch(f.send(http.MethodGet, "/console/absent", nil, cookie).Body.String())
	if match == nil {
		f.Fatalf("%s cannot sign in", who.Name)
	}
	return cookie, match[1]
}

func (f *fixture) signedIn(options ...option) bool {
	return f.send(http.MethodGet, "/console/absent", nil, options...).Code == http.StatusNotFound
}

func TestOnlyBrowsersAndConsolePathsLeaveTheAdminAPI(t *testing.T) {
	f := newFixture(t, false)
	for _, c := range []struct {
		path, accept string
		want         int
	}{
		{"/", "text/html,*/*", http.StatusFound},
		{"/", "*/*", http.StatusTeapot},
		{"/v1/info", "text/html", http.StatusTeapot},
		{"/consoles", "text/html", http.StatusTeapot},
		{"/console", "*/*", http.StatusTemporaryRedirect},
		{"/console/static/console.css", "*/*", http.StatusOK},
		{"/console/static/layout.html", "*/*", http.StatusNotFound},
	} {
		if got := f.send(http.MethodGet, c.path, nil, header("Accept", c.accept)).Code; got != c.want {
			t.Errorf("GET %s as %s: status %d, want %d", c.path, c.accept, got, c.want)
		}
	}
}

func TestSignInNeedsTLSExceptOnLoopback(t *testing.T) {
	remote := from("192.0.2.7:1")
	named := host("n1.example.net:9001")
	proxied := header("X-Forwarded-Proto", "https")
	own, bound := from("192.0.2.1:1"), listeningOn("[::ffff:192.0.2.1]:9001")
	for name, c := range map[string]struct {
		options                    []option
		allowHTTP, allowed, secure bool
	}{
		"localhost":                       {allowed: true},
		"IPv6 loopback":                   {options: []option{from("[::1]:1"), host("[::1]:9001")}, allowed: true},
		"another machine":                 {options: []option{remote, named}},
		"another machine, as localhost":   {options: []option{remote, bound}},
		"another machine, claiming HTTPS": {options: []option{remote, bound, named, proxied}},
		"another machine, TLS":            {options: []option{remote, named, overTLS}, allowed: true, secure: true},
		"another machine, by the setting": {options: []option{remote, named}, allowHTTP: true, allowed: true},
		"local HTTP proxy":                {options: []option{named}},
		"local HTTP proxy, changing Host": {options: []option{header("Origin", "http://n1.example.net"), header("Sec-Fetch-Site", "same-origin")}},
		"local HTTPS proxy":               {options: []option{named, proxied}, allowed: true, secure: true},
		"tunnel to a bound address":       {options: []option{own, bound}, allowed: true},
		"HTTP proxy to a bound address":   {options: []option{own, bound, named}},
		"HTTPS proxy to a bound address":  {options: []option{own, bound, named, proxied}, allowed: true, secure: true},
		"remote HTTPS proxy, by the setting": {options: []option{remote, named, header("Origin", "https://n1.example.net:9001")},
			allowHTTP: true, allowed: true, secure: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, c.allowHTTP)
			if form := f.send(http.MethodGet, "/console/sign-in", nil, c.options...).Body.String(); strings.Contains(form, "secret-key") != c.allowed {
				t.Errorf("the page is %s", form)
			}
			w := f.trySignIn(iamtest.RootAccessKey, iamtest.RootSecret, c.options...)
			cookie, err := http.ParseSetCookie(w.Header().Get("Set-Cookie"))
			switch {
			case (err == nil) != c.allowed:
				t.Errorf("status %d with cookie %v", w.Code, cookie)
			case !c.allowed && !strings.Contains(w.Body.String(), "OBJ_CONSOLE=insecure"):
				t.Errorf("the refusal names no fix: %s", w.Body)
			case c.allowed && (!cookie.HttpOnly || cookie.SameSite != http.SameSiteStrictMode || cookie.Secure != c.secure || cookie.Path != ui.Root):
				t.Errorf("the cookie is %v", cookie)
			}
		})
	}
}

func TestFailedSignInsAreLimitedAndAudited(t *testing.T) {
	f := newFixture(t, true)
	try := func(secret string, options ...option) int {
		return f.trySignIn(iamtest.RootAccessKey, secret, options...).Code
	}
	for range 2 * failureBurst {
		if status := try(iamtest.RootSecret); status != http.StatusSeeOther {
			t.Fatalf("a right key got status %d", status)
		}
	}
	for range failureBurst {
		if status := try("wrong"); status != http.StatusForbidden {
			t.Fatalf("a wrong secret got status %d", status)
		}
	}
	if w := f.trySignIn(iamtest.RootAccessKey, iamtest.RootSecret); w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") != "12" {
		t.Errorf("at the limit, the right key got status %d and %v", w.Code, w.Header())
	}
	if status := try(iamtest.RootSecret, from("192.0.2.7:1")); status != http.StatusSeeOther {
		t.Errorf("another address got status %d", status)
	}
	f.signIn(f.iam.AddUser("neighbor", iam.Change{})) // behind the same proxy
	for i := range failureBurst + 1 {                 // keys that do not exist share one allowance
		if status := f.trySignIn(fmt.Sprint(iamtest.RootSecret, i), "swapped").Code; (status == http.StatusTooManyRequests) != (i == failureBurst) {
			t.Errorf("unknown key %d got status %d", i, status)
		}
	}
	f.now = f.now.Add(failureInterval)
	if first, second := try("wrong"), try("wrong"); first != http.StatusForbidden || second != http.StatusTooManyRequests {
		t.Errorf("after one interval, two attempts got status %d and %d", first, second)
	}
	outcomes := map[audit.Outcome]int{}
	for _, e := range f.events {
		outcomes[e.Outcome]++
	}
	if outcomes[audit.Allowed] != 2*failureBurst+2 || outcomes[audit.Denied] != 2*failureBurst+1 || strings.Contains(fmt.Sprint(f.events), iamtest.RootSecret) {
		t.Errorf("the audit log has %v", f.events)
	}
}

func TestARefusedPageSaysSoAndNamesTheMissingAction(t *testing.T) {
	f := newFixture(t, false)
	cookie, _ := f.signIn(f.iam.Root())
	f.status, f.body = http.StatusForbidden, `{"kind": "permission_denied", "message": "no policy or grant allows admin:GetInfo"}`
	for _, page := range []string{"overview", "rdma", "users"} {
		w := f.send(http.MethodGet, ui.URL(page), nil, cookie)
		if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "You may not open this page: no policy or grant allows admin:GetInfo.") {
			t.Errorf("%s has status %d and shows:\n%s", page, w.Code, w.Body)
		}
	}
}

func TestTheListOfBucketsIsPaged(t *testing.T) {
	f := newFixture(t, false)
	cookie, _ := f.signIn(f.iam.Root())
	var buckets []string
	for i := range 250 {
		buckets = append(buckets, fmt.Sprintf(`{"name": "bucket-%03d"}`, i))
	}
	f.status, f.body = http.StatusOK, `{"buckets": [`+strings.Join(buckets, ",")+`]}`
	page := f.send(http.MethodGet, "/console/buckets?filter=bucket&page=2", nil, cookie).Body.String()
	rows := regexp.MustCompile(`>bucket-\d+<`).FindAllString(page, -1)
	if len(rows) != 100 || rows[0] != ">bucket-100<" || !strings.Contains(page, `rel="next" href="/console/buckets?filter=bucket&amp;page=3"`) {
		t.Errorf("the second page has the rows %q:\n%.3000s", rows, page)
	}
}

// Without a quorum, each request waits until its deadline.
func TestAPageStopsAskingAfterAServerError(t *testing.T) {
	f := newFixture(t, false)
	cookie, token := f.signIn(f.iam.Root())
	f.status = http.StatusServiceUnavailable
	form := url.Values{"csrf": {token}, "quota": {"1 GiB"}, "status": {"Enabled"}, "target": {":k", ":l"}, "name": {"photos"}, "attach": {"admin"}}
	for _, route := range []string{"GET bucket", "GET objects", "GET object", "POST bucket/quota", "POST bucket/versioning", "POST bucket/delete",
		"POST objects/delete", "GET buckets", "POST buckets", "POST user", "GET bucket/policy", "POST bucket/policy", "POST bucket/policy/delete",
		"GET bucket/lifecycle", "POST bucket/lifecycle/rule", "POST bucket/lifecycle/delete"} {
		method, page, _ := strings.Cut(route, " ")
		f.requests.Store(0)
		w := f.send(method, ui.URL(page, "bucket", "photos", "key", "k", "name", "n"), form, cookie)
		if body := w.Body.String(); f.requests.Load() != 1 || (!strings.Contains(body, `class="alert bad"`) && !strings.Contains(body, "is unknown:")) || strings.Contains(body, ">None<") {
			t.Errorf("%s made %d requests, and shows:\n%.3000s", route, f.requests.Load(), body)
		}
	}
}

func TestAnOutageLeadsToTheOverviewAndRepeatsOnlyAPage(t *testing.T) {
	f := newFixture(t, false)
	cookie, token := f.signIn(f.iam.Root())
	f.status, f.body = http.StatusServiceUnavailable, fmt.Sprintf(`{"kind": %q, "message": "no quorum"}`, oerr.Unavailable)
	for method, repeats := range map[string]bool{http.MethodGet: true, http.MethodPost: false} {
		body := f.send(method, ui.URL("user", "name", "n"), url.Values{"csrf": {token}, "attach": {"admin"}}, cookie).Body.String()
		if !strings.Contains(body, "Open the overview") || strings.Contains(body, `href="/console/user?name=n">Try again`) != repeats {
			t.Errorf("%s shows:\n%.3000s", method, body)
		}
	}
	f.iam.Source.Fail(errors.New("cut off"))
	if body := f.trySignIn("unknown", "secret").Body.String(); !strings.Contains(body, "cut off") || strings.Contains(body, "Open the overview") {
		t.Errorf("a sign-in during an outage shows:\n%.3000s", body)
	}
}

func TestEveryRouteNeedsASessionAndEveryChangeItsToken(t *testing.T) {
	f := newFixture(t, false)
	cookie, token := f.signIn(f.iam.Root())
	_, otherToken := f.signIn(f.iam.Root())
	routes := []ui.Route{{Pattern: "POST /console/sign-out"}}
	for _, section := range sections() {
		routes = append(routes, section.Routes...)
	}
	for _, route := range routes {
		method, path, _ := strings.Cut(route.Pattern, " ")
		send := func(token string, options ...option) *httptest.ResponseRecorder {
			return f.send(method, path+"?bucket=b&key=k&name=n", url.Values{"csrf": {token}}, append(options, header("X-CSRF-Token", token))...)
		}
		w := send(token)
		if route.Script != (w.Code == http.StatusUnauthorized) || route.Script == strings.HasPrefix(w.Header().Get("Location"), "/console/sign-in") {
			t.Errorf("%s without a session: status %d", route.Pattern, w.Code)
		}
		if w.Header().Get("Content-Security-Policy") != contentPolicy || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s has the headers %v", route.Pattern, w.Header())
		}
		if method == http.MethodGet {
			continue
		}
		for name, w := range map[string]*httptest.ResponseRecorder{
			"no token":                  send("", cookie),
			"another session's token":   send(otherToken, cookie),
			"a page of the S3 port":     send(token, cookie, header("Sec-Fetch-Site", "same-site")),
			"the same, by Origin alone": send(token, cookie, header("Origin", "http://localhost:9000")),
		} {
			if w.Code != http.StatusForbidden {
				t.Errorf("%s with %s: status %d", route.Pattern, name, w.Code)
			}
		}
	}
	if f.requests.Load() > 0 || !f.signedIn(cookie) {
		t.Errorf("%d refused requests reached the API, or one ended the session", f.requests.Load())
	}
}

func TestSessionsEnd(t *testing.T) {
	for name, end := range map[string]func(f *fixture, who *iam.Identity, cookie option, token string) error{
		"at sign-out": func(f *fixture, _ *iam.Identity, cookie option, token string) error {
			f.send(http.MethodPost, "/console/sign-out", url.Values{"csrf": {token}}, cookie)
			return nil
		},
		"after their lifetime": func(f *fixture, _ *iam.Identity, _ option, _ string) error {
			f.now = f.now.Add(sessionLifetime)
			return nil
		},
		"with their key": func(f *fixture, who *iam.Identity, _ option, _ string) error {
			return f.iam.Authority.SetKeyDisabled(f.Context(), who.AccessKey, true)
		},
		"although their key is enabled again": func(f *fixture, who *iam.Identity, _ option, _ string) error {
			return errors.Join(f.iam.Authority.SetKeyDisabled(f.Context(), who.AccessKey, true),
				f.iam.Authority.SetKeyDisabled(f.Context(), who.AccessKey, false))
		},
		"although their user is enabled again": func(f *fixture, who *iam.Identity, _ option, _ string) error {
			_, disable := f.iam.Authority.UpdateUser(f.Context(), who.Name, iam.Change{Disabled: new(true)})
			_, enable := f.iam.Authority.UpdateUser(f.Context(), who.Name, iam.Change{Disabled: new(false)})
			return errors.Join(disable, enable)
		},
		"although their key is imported again": func(f *fixture, who *iam.Identity, _ option, _ string) error {
			remove := f.iam.Authority.DeleteKey(f.Context(), who.AccessKey)
			_, add := f.iam.Authority.CreateKey(f.Context(), who.Name, iam.KeyRequest{AccessKey: who.AccessKey, Secret: string(who.Secret)})
			return errors.Join(remove, add)
		},
		"when another user gets their key": func(f *fixture, who *iam.Identity, _ option, _ string) error {
			if err := f.iam.Authority.DeleteUser(f.Context(), who.Name); err != nil {
				return err
			}
			_, _, err := f.iam.Authority.CreateUser(f.Context(), "bob", iam.Change{}, iam.KeyRequest{AccessKey: who.AccessKey, Secret: string(who.Secret)})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, false)
			who := f.iam.AddUser("alice", iam.Change{})
			cookie, token := f.signIn(who)
			if err := end(f, who, cookie, token); err != nil {
				t.Fatal(err)
			}
			if status := f.send(http.MethodGet, "/console/absent", nil, cookie, header("X-Console-Refresh", "1")).Code; status != http.StatusUnauthorized {
				t.Errorf("the old cookie gets status %d", status)
			}
		})
	}
}

func TestASecondCookieIsRefused(t *testing.T) {
	f := newFixture(t, false)
	own, _ := f.signIn(f.iam.Root())
	planted, _ := f.signIn(f.iam.AddUser("mallory", iam.Change{}))
	if f.signedIn(planted, own) {
		t.Error("a request with two session cookies is served")
	}
}

func TestAnUnknownKeyIsNotCalledWrongWithoutAQuorum(t *testing.T) {
	f := newFixture(t, false)
	f.iam.Source.Fail(oerr.Errorf("test", oerr.Unavailable, "no quorum"))
	if w := f.trySignIn("maybe-new", "its-secret"); w.Code != http.StatusServiceUnavailable {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
	f.signIn(f.iam.Root())
}

func FuzzSignInLeadsOnlyToTheConsole(f *testing.F) {
	for _, next := range []string{"/console/objects?bucket=b&prefix=..%2F", "//example.net/console/", "/console/../v1/info", "/console/%2e%2e/x", `/console/..\x`, "https://example.net"} {
		f.Add(next)
	}
	f.Fuzz(func(t *testing.T, next string) {
		w := httptest.NewRecorder()
		http.Redirect(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/console/sign-in", http.NoBody), afterSignIn(next), http.StatusSeeOther)
		if location := w.Header().Get("Location"); !regexp.MustCompile(`^/console/[a-z/-]*(\?|$)`).MatchString(location) {
			t.Errorf("%q leads to %q", next, location)
		}
	})
}
