package replication

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"

	"objstore/admin"
	"objstore/internal/test/stores"
)

const (
	statusHeader = "X-Amz-Replication-Status"
	sseHeader    = "X-Amz-Server-Side-Encryption"
	holdHeader   = "X-Amz-Object-Lock-Legal-Hold"
	tagsHeader   = "X-Amz-Tagging"

	smallLog = "OBJ_CHANGE_LOG_BYTES=64KiB"
)

// link is a bucket, its replica under another name, and a target that leads there through a proxy.
type link struct {
	*rig
	from, to *site
	bucket   string // also the name of the target
	replica  string
	arn      string

	fault            atomic.Pointer[stores.Fault]
	requests, writes atomic.Int64 // that have reached the proxy
	open             atomic.Int64 // requests that are still in the proxy
}

// newLink creates both buckets with object lock, and the target, but no rule.
func (r *rig) newLink(from, to *site) *link {
	name := "b" + strings.ToLower(rand.Text()[:8])
	l := &link{rig: r, from: from, to: to, bucket: name, replica: name + "-replica"}
	r.LockedBucket(from.Server, l.bucket)
	r.LockedBucket(to.Server, l.replica)
	l.inject(healthy)
	proxy := httptest.NewUnstartedServer(to.Through(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		l.requests.Add(1)
		l.open.Add(1)
		defer l.open.Add(-1)
		if !stores.Reads(q) {
			l.writes.Add(1)
			// An early refusal would otherwise race with the proxy's reading of the body.
			body, _ := io.ReadAll(q.Body) // the store refuses a short one
			q.Body = io.NopCloser(bytes.NewReader(body))
		}
		(*l.fault.Load())(w, q, pass)
	}))
	cert, err := tls.LoadX509KeyPair(r.cert.File, r.cert.KeyFile)
	r.Check(err)
	proxy.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	proxy.StartTLS()
	r.Cleanup(proxy.Close)
	l.arn = adminJSON[struct{ ARN string }](r, from, "target", "add", name,
		"--s3", proxy.URL, "--key-file", to.keyFile, "--ca-file", r.cert.File).ARN
	return l
}

func (l *link) inject(f stores.Fault) { l.fault.Store(&f) }

func healthy(w http.ResponseWriter, q *http.Request, pass http.Handler) { pass.ServeHTTP(w, q) }

func unreachable(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }

// refusing answers the writes of one key with an error.
func refusing(key string, status int, code string) stores.Fault {
	return func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if stores.Reads(q) || !strings.HasSuffix(q.URL.Path, "/"+key) {
			pass.ServeHTTP(w, q)
			return
		}
		_, _ = io.Copy(io.Discard, q.Body) // the client may have left
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>injected fault</Message></Error>", code)
	}
}

// dropping loses the response to every nth write, after the write has taken effect.
func dropping(n int64, dropped *atomic.Int64) stores.Fault {
	var writes atomic.Int64
	return func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(http.Header, []byte) {
			if !stores.Reads(q) && writes.Add(1)%n == 0 {
				dropped.Add(1)
				panic(http.ErrAbortHandler)
			}
		})
	}
}

// start sets a rule for the whole bucket.
func (l *link) start() {
	l.Helper()
	l.Set(l.from.Server, l.bucket, "replication", rule(l.arn, l.replica, ""))
}

// put writes to the source, and returns the query that selects the version.
func (l *link) put(key, body string, header ...string) string {
	l.Helper()
	return l.Put(l.from.Server, l.bucket+"/"+key, body, header...)
}

func (l *link) set(key, query, document string) {
	l.Helper()
	l.Set(l.from.Server, l.bucket+"/"+key, query, document)
}

// remove deletes a version at the source. Without one, it adds a marker and returns its query.
func (l *link) remove(key, version string) string {
	l.Helper()
	h, _ := l.Call(l.from.Server, http.MethodDelete, l.bucket+"/"+key, version, "")
	return "versionId=" + h.Get("X-Amz-Version-Id")
}

func (l *link) status(key, version string) string {
	l.Helper()
	h, _ := l.Call(l.from.Server, http.MethodHead, l.bucket+"/"+key, version, "")
	return h.Get(statusHeader)
}

func (l *link) hasStatus(key, version, want string) {
	l.Helper()
	if got := l.status(key, version); got != want {
		l.Fatalf("%s has the status %q, want %q", key, got, want)
	}
}

func (l *link) backlog() admin.Backlog {
	l.Helper()
	list := adminJSON[admin.BacklogList](l.rig, l.from, "replication", "status", l.bucket)
	if len(list.Backlogs) != 1 {
		l.Fatalf("want one backlog, got %+v", list)
	}
	return list.Backlogs[0]
}

// control pauses, resumes or resyncs the bucket.
func (l *link) control(op string) {
	l.Helper()
	l.admin(l.from, "replication", op, l.bucket)
}

func (l *link) drain() {
	l.Helper()
	l.wait(l.from, l.bucket, arrived)
}

// converges waits for the backlog, and requires equal histories, tags and locks.
func (l *link) converges() {
	l.Helper()
	l.drain()
	l.HasContents(l.to.Server, l.replica, l.Contents(l.from.Server, l.bucket))
}

func (l *link) resyncWritesNothing() {
	l.Helper()
	l.requests.Store(0)
	l.writes.Store(0)
	l.control("resync")
	l.drain()
	if l.requests.Load() == 0 || l.writes.Load() != 0 {
		l.Errorf("a resync sent %d requests, with %d writes", l.requests.Load(), l.writes.Load())
	}
}

// overflow pushes all earlier changes out of a smallLog that is not being delivered.
func (l *link) overflow() {
	l.Helper()
	missed := l.backlog().Missed
	key := strings.Repeat(strings.Repeat("x", 200)+"/", 4) + "long" // MinIO limits each segment
	l.put(key, "x")
	for i := range 90 {
		l.set(key, "tagging", stores.TagSet("n", fmt.Sprint(i)))
	}
	if b := l.backlog(); b.Missed <= missed {
		l.Fatalf("the log did not overflow: %+v", b)
	}
}
