package console

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// fault answers a request in place of the proxy. node passes it on.
type fault func(w http.ResponseWriter, r *http.Request, node http.Handler)

// faultyUploads is a browser that uploads to one bucket through a proxy.
type faultyUploads struct {
	*browser.Browser
	t      *testing.T
	page   string
	faults atomic.Pointer[map[string]fault] // by the last part of the path
}

func startFaultyUploads(t *testing.T, c *cluster, bucket string) *faultyUploads {
	t.Helper()
	c.addBucket(t, bucket)
	b := &faultyUploads{t: t}
	proxy := c.startProxy(t, func(node http.Handler) *httptest.Server {
		return httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			faults := b.faults.Load()
			if step := strings.TrimPrefix(r.URL.Path, "/console/upload/"); faults != nil && (*faults)[step] != nil && b.faults.CompareAndSwap(faults, nil) {
				(*faults)[step](w, r, node)
				return
			}
			node.ServeHTTP(w, r)
		}))
	})
	b.Browser, b.page = browser.Start(t), proxy+"/console/objects?bucket="+bucket
	b.SignIn(proxy, c.AccessKey, c.SecretKey)
	return b
}

// upload starts an upload on a new page. Its first request of the given step meets the fault.
func (b *faultyUploads) upload(step string, f fault, paths ...string) {
	b.t.Helper()
	b.Open(b.page)
	b.faults.Store(&map[string]fault{step: f})
	b.ChooseFiles("#upload-files", paths...)
}

func loseResponse(w http.ResponseWriter, r *http.Request, node http.Handler) {
	node.ServeHTTP(httptest.NewRecorder(), r)
	w.WriteHeader(http.StatusGatewayTimeout)
}

// uploadAndHold returns when the node has answered a step. The browser gets the answer after release.
func (b *faultyUploads) uploadAndHold(step string, paths ...string) (release func()) {
	b.t.Helper()
	var answered atomic.Bool
	released := make(chan struct{})
	b.upload(step, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		response := httptest.NewRecorder()
		node.ServeHTTP(response, r)
		answered.Store(true)
		select {
		case <-released:
			w.WriteHeader(response.Code)
			_, _ = response.Body.WriteTo(w) // the browser may have gone
		case <-b.t.Context().Done():
		}
	}, paths...)
	b.Until("the node has answered", answered.Load)
	return func() { close(released) }
}

func TestUploadsReportTheirTrueOutcome(t *testing.T) {
	c, bucket := sharedCluster(t), "outcomes"
	b := startFaultyUploads(t, c, bucket)
	file := func(name string, size int) (map[string][]byte, string) {
		files := map[string][]byte{name: testrand.Bytes(size, name)}
		_, paths := writeFiles(t, files)
		return files, paths[0]
	}

	// The repeated request finds the object that the first one has stored.
	files, path := file("lost-small", 10)
	b.upload("object", loseResponse, path)
	b.Await("#upload-status", "0 files uploaded, 1 not confirmed")
	b.Await("#upload-list", "may have been stored")
	c.requireStored(t, bucket, "", files)

	files, path = file("lost-large", twoParts)
	b.upload("complete", loseResponse, path)
	b.Await("#upload-status", "1 file uploaded")
	c.requireStored(t, bucket, "", files)

	files, path = file("canceled-late", 10)
	release := b.uploadAndHold("object", path)
	b.Click("#upload-cancel")
	b.Await("#upload-status", "0 files uploaded, 1 not confirmed")
	release()
	c.requireStored(t, bucket, "", files)

	_, path = file("canceled-early", twoParts)
	release = b.uploadAndHold("begin", path)
	b.Click("#upload-cancel")
	release()
	b.Until("the canceled upload is aborted", func() bool {
		list, err := c.s3(c.root()).ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: &bucket})
		return err == nil && len(list.Uploads) == 0
	})

	_, path = file("intercepted", 10)
	b.upload("object", func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		_, _ = io.WriteString(w, "<html>Sign in to the proxy</html>")
	}, path)
	b.Await("#upload-status", "0 files uploaded, 1 not uploaded")

	// The parts of two versions of a file must not be joined.
	_, path = file("changed", twoParts)
	release = b.uploadAndHold("part", path)
	must.Succeed(t, os.WriteFile(path, testrand.Bytes(twoParts, "other"), 0o600))
	must.Succeed(t, os.Chtimes(path, time.Time{}, time.Now().Add(time.Hour)))
	release()
	b.Await("#upload-list", "has changed")

	if keys := c.storedKeys(t, bucket); !slices.Equal(keys, []string{"canceled-late", "lost-large", "lost-small"}) {
		t.Errorf("the bucket has %q", keys)
	}
}

func TestAnUploadReplacesOnlyTheObjectThatTheUserWasAskedAbout(t *testing.T) {
	c, bucket := sharedCluster(t), "upload-races"
	b := startFaultyUploads(t, c, bucket)
	for step, size := range map[string]int{"object": 10, "complete": twoParts} {
		name := "raced-" + step
		files := map[string][]byte{name: testrand.Bytes(size, name)}
		_, paths := writeFiles(t, files)
		writeFirst := func(content string) fault {
			return func(w http.ResponseWriter, r *http.Request, node http.Handler) {
				_, err := c.s3(c.root()).PutObject(r.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &name, Body: strings.NewReader(content)})
				if err != nil {
					t.Error(err)
				}
				node.ServeHTTP(w, r)
			}
		}
		replace := func() {
			browser.Eval[bool](b.Browser, `() => { document.querySelector("#upload-list button").click(); return true; }`)
			b.Await("#upload:has(#upload-cancel[hidden]) #upload-status", "uploaded")
		}
		b.upload(step, writeFirst("during the upload"), paths...)
		b.Await("#upload-list", "exists")
		c.requireContent(t, bucket, name, "during the upload")

		c.put(t, bucket, name, []byte("before the click"))
		replace()
		c.requireContent(t, bucket, name, "before the click")
		requireShown(t, b.Browser, "#upload-list", "newer object", "nothing was changed")

		b.faults.Store(&map[string]fault{step: writeFirst("after the click")})
		replace()
		c.requireContent(t, bucket, name, "after the click")

		if step == "object" { // nothing is left to replace
			c.remove(t, bucket, name)
		}
		replace()
		c.requireStored(t, bucket, "", files)
	}

	// A user who may not read objects is not told their ETags, and can replace them all the same.
	must.Succeed(t, c.admin(t).PutPolicy(t.Context(), "drop-box",
		[]byte(`{"Statement": {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:PutObject"], "Resource": "*"}}`)))
	key := c.addUser(t, "drop-box-user", "drop-box")
	b.SignIn(c.Nodes[0].Admin, key.AccessKey, key.Secret)
	b.Open(c.page("objects?bucket=" + bucket))
	_, paths := writeFiles(t, map[string][]byte{"raced-object": []byte("unread")})
	b.ChooseFiles("#upload-files", paths...)
	b.Await("#upload-list", "exists")
	b.Click("#upload-list button")
	b.Await("#upload-status", "1 file uploaded")
	c.requireContent(t, bucket, "raced-object", "unread")
}

func TestUploadsContinueInANewSession(t *testing.T) {
	testcluster.Soak(t)
	c, bucket := sharedCluster(t), "new-session"
	b := startFaultyUploads(t, c, bucket)
	// post stands for the user's actions in another tab.
	post := func(page, form string) {
		browser.Eval[int](b.Browser, `async (page, form) => (await fetch("/console/" + page, { method: "POST",
			body: new URLSearchParams(form + "&csrf=" + document.querySelector("[name=csrf]").value) })).status`, page, form)
	}
	large, small := map[string][]byte{"large": testrand.Bytes(twoParts, "large")}, map[string][]byte{"small": []byte("text")}
	_, paths := writeFiles(t, large)
	release := b.uploadAndHold("part", paths...)
	post("sign-out", "")
	_, paths = writeFiles(t, small)
	b.ChooseFiles("#upload-files", paths...)
	release()
	b.Await("#stale", "session has ended")
	b.Await("#upload-status", "0 files uploaded, 2 not uploaded")
	b.Screenshot("upload-signed-out")

	post("sign-in", fmt.Sprintf("access-key=%s&secret-key=%s", c.AccessKey, c.SecretKey))
	b.Click("#upload-retry-all")
	b.Await("#upload-status", "2 files uploaded")
	c.requireStored(t, bucket, "", large)
	c.requireStored(t, bucket, "", small)
}

func TestDroppedFilesAreUploadedAndTheSelectionStaysWithItsObjects(t *testing.T) {
	c, bucket := sharedCluster(t), "dropped"
	c.addBucket(t, bucket)
	c.put(t, bucket, "m", nil)
	c.put(t, bucket, "z", nil)
	b := c.signIn(t, c.root())
	b.Open(c.page("objects?bucket=" + bucket))
	b.Click(`[form=selection][value^=":m:"]`)

	nested, single := map[string][]byte{"a.txt": []byte("a"), "2026/b.txt": []byte("b")}, map[string][]byte{"c.txt": []byte("c")}
	folder, _ := writeFiles(t, nested)
	_, paths := writeFiles(t, single)
	b.DropFiles(folder, paths[0])
	b.Await("#upload-status", "3 files uploaded")
	c.requireStored(t, bucket, "photos/", nested)
	c.requireStored(t, bucket, "", single)
	b.Await("#objects", "c.txt")
	if got := b.Texts(".object:has(:checked) .key"); !slices.Equal(got, []string{"m"}) || b.Text("#selected") != "(1)" {
		t.Errorf("after a refresh, the selection is %q", got)
	}

	// A browser restores check boxes by their position, where another object is now.
	b.Open(c.page("objects?bucket=" + bucket + "&prefix="))
	b.Click(`[form=selection][value^=":m:"]`)
	b.Follow("#settings")
	c.put(t, bucket, "a", nil)
	b.Back()
	if got := b.Texts(".object:has(:checked) .key"); len(got) > 0 && !slices.Equal(got, []string{"m"}) {
		t.Errorf("after going back, the selection is %q", got)
	}
}
