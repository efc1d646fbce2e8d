package migrate

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/stores"
)

// viaSource returns a rig whose commands reach the source through f, and may only read it.
func (r *rig) viaSource(f stores.Fault) *rig {
	sub := *r
	sub.old.URL = r.Proxy(r.old, func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if !stores.Reads(q) {
			r.Errorf("the source got %s %s", q.Method, q.URL.Path)
		}
		f(w, q, pass)
	}).URL
	return &sub
}

// killAt kills a migration when the chosen request has taken effect, but is not yet answered. It
// returns false if the migration succeeded before that.
func (r *rig) killAt(chosen func(*http.Request) bool, flags ...string) bool {
	r.Helper()
	reached, signal := context.WithCancel(r.Context())
	defer signal()
	exited := make(chan struct{})
	p := r.Proxy(r.new, func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(http.Header, []byte) {
			if chosen(q) {
				signal()
				<-exited
			}
		})
	})
	defer p.Close()
	defer close(exited)
	var out bytes.Buffer
	cmd := r.migrateCommand(append(flags, "--endpoint", p.URL, "--admin-endpoint", r.cluster.Nodes[0].Admin)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	r.Check(cmd.Start())
	defer context.AfterFunc(reached, func() { _ = cmd.Process.Kill() })()
	if err := cmd.Wait(); err != nil && reached.Err() == nil {
		r.Fatalf("%v\n%s", err, &out)
	}
	return reached.Err() != nil
}

// killMigration kills a migration after a number of writes to objects.
func (r *rig) killMigration(afterWrites int, flags ...string) {
	r.Helper()
	var writes atomic.Int64
	if !r.killAt(func(q *http.Request) bool { return stores.WritesObject(q) && writes.Add(1) == int64(afterWrites) }, flags...) {
		r.Fatalf("the migration ended after %d writes", writes.Load())
	}
}

// lockedTwins makes a history in which neither ETags nor conditions can tell versions apart, and
// from which no locked duplicate could be removed.
func (r *rig) lockedTwins(bucket string) {
	r.LockedBucket(r.old, bucket)
	r.Put(r.old, bucket+"/k", "twin")
	r.Set(r.old, bucket, "object-lock", complianceDefault)
	r.Put(r.old, bucket+"/k", "twin", append(stores.Retained("COMPLIANCE"), "X-Amz-Object-Lock-Legal-Hold", "ON")...)
	r.Remove(r.old, bucket+"/k", "")
	r.Put(r.old, bucket+"/k", "twin")
}

func killedAtEveryWrite(r *rig) {
	r.lockedTwins("killed")
	r.Set(r.old, "killed", "lifecycle", fmt.Sprintf(expireAfter, 30, ""))
	kills := 0
	for r.killAt(func(q *http.Request) bool { return !stores.Reads(q) }, "--bucket=killed") {
		kills++
		if kills > 30 {
			r.Fatal("the migration makes no progress")
		}
	}
	if kills < 10 {
		r.Errorf("only %d kills", kills)
	}
	r.same("killed")
	r.holds("killed", "lifecycle", "<Days>30<")

	r.PutParts(r.old, "killed", "k", 5<<20, 1)
	core := minio.Core{Client: r.new.Client}
	users, err := core.NewMultipartUpload(r.Context(), "killed", "k", minio.PutObjectOptions{})
	r.Check(err)
	r.killMigration(3, "--bucket=killed")
	r.migrate(0, "--bucket=killed")
	r.same("killed")
	left, err := core.ListMultipartUploads(r.Context(), "killed", "", "", "", "", 0)
	if err != nil || len(left.Uploads) != 1 || left.Uploads[0].UploadID != users {
		r.Errorf("want only the user's upload, got %+v, %v", left.Uploads, err)
	}
}

func lostResponses(r *rig) {
	r.lockedTwins("lost")
	r.PutParts(r.old, "lost", "parts", 9)
	p := r.Proxy(r.new, func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(http.Header, []byte) {
			if q.Header.Get("If-Match") != "" || (q.Method == http.MethodPost && q.URL.Query().Has("uploadId")) {
				panic(http.ErrAbortHandler)
			}
		})
	})
	r.migrate(0, "--bucket=lost", "--endpoint", p.URL)
	r.same("lost")
}

// A PUT gets 503, and takes effect after the run has ended.
func lateWrite(r *rig) {
	r.lockedTwins("late")
	var held atomic.Bool
	deliver := make(chan func(http.ResponseWriter), 1)
	p := r.Proxy(r.new, func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if q.Header.Get("If-Match") == "" || held.Swap(true) {
			pass.ServeHTTP(w, q)
			return
		}
		late := q.Clone(r.Context())
		late.Body = io.NopCloser(strings.NewReader("twin"))
		deliver <- func(w http.ResponseWriter) { pass.ServeHTTP(w, late) }
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	r.migrate(0, "--bucket=late", "--endpoint", p.URL)
	if !held.Load() {
		r.Fatal("no write was conditional")
	}
	(<-deliver)(httptest.NewRecorder())
	if c := r.counted(0, "--bucket=late"); c != (counts{Removed: 1}) {
		r.Errorf("%+v, want the removal of one duplicate", c)
	}
	r.same("late")
}

func concurrentWrite(r *rig) {
	r.Put(r.old, "race", "")
	r.Put(r.old, "race/k", "theirs")
	write := sync.OnceValue(func() error {
		_, err := r.new.PutObject(r.Context(), "race", "k", strings.NewReader("ours"), 4, minio.PutObjectOptions{})
		return err
	})
	p := r.Proxy(r.new, func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if !stores.WritesObject(q) || write() == nil {
			pass.ServeHTTP(w, q)
		}
	})
	r.Mentions(r.migrate(1, "--bucket=race", "--endpoint", p.URL), "written or deleted here")
	r.holds("race/k", "", "ours")
}

func faultySource(r *rig) {
	r.LockedBucket(r.old, "faulty")
	r.Put(r.old, "faulty/whole", string(stores.Noise(100_000)))
	r.PutParts(r.old, "faulty", "parts", 100_000)
	r.Set(r.old, "faulty", "lifecycle", fmt.Sprintf(expireAfter, 30, ""))
	var flips atomic.Int64
	corrupt := r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(_ http.Header, body []byte) {
			if len(body) == 100_000 {
				body[flips.Add(1)]++
			}
		})
	})
	r.Mentions(corrupt.migrate(1, "--bucket=faulty"), "do not match its ETag", "faulty/parts")
	if got := r.Contents(r.new, "faulty"); len(got) > 0 {
		r.Fatalf("corrupt data was committed: %v", got)
	}

	var cut sync.Map // each object and listing breaks off once
	r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(h http.Header, body []byte) {
			if len(body) != 100_000 && !q.URL.Query().Has("versions") {
				return
			}
			if _, again := cut.LoadOrStore(q.URL.String(), true); !again {
				maps.Copy(w.Header(), h)
				_, _ = w.Write(body[:len(body)/2])
				w.(http.Flusher).Flush()
				panic(http.ErrAbortHandler)
			}
		})
	}).migrate(0, "--bucket=faulty")
	r.same("faulty")
	r.Mentions(corrupt.migrate(1, "--bucket=faulty", "--verify"), "differ from the source's")

	for _, refused := range []string{"versions", "versioning", "lifecycle", "policy", "retention", "versionId"} {
		r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
			if q.URL.Query().Has(refused) {
				w.WriteHeader(http.StatusForbidden)
			} else {
				pass.ServeHTTP(w, q)
			}
		}).migrate(1, "--bucket=faulty", "--delete", "--overwrite")
	}
	forgetful := r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if q.URL.Query().Has("versions") {
			fmt.Fprint(w, "<ListVersionsResult></ListVersionsResult>")
		} else {
			pass.ServeHTTP(w, q)
		}
	})
	r.Mentions(forgetful.migrate(0, "--bucket=faulty", "--delete"), "Already here  2;")
	r.Mentions(forgetful.migrate(1, "--bucket=faulty", "--delete", "--listed-only"), "does not list")
	r.same("faulty")
	r.holds("faulty", "lifecycle", "<Days>30<")
}
