package copier

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/stores"
	"objstore/metadata"
)

// refuse answers the requests that match with an S3 error.
func (s *site) refuse(status int, code string, match func(*http.Request) bool) {
	s.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if !match(q) {
			pass.ServeHTTP(w, q)
			return
		}
		w.Header().Set("Location", s.endpoint.URL+"/elsewhere")
		http.Error(w, "<Error><Code>"+code+"</Code></Error>", status)
	})
}

func (s *site) loseResponses() {
	s.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if !stores.Reads(q) {
			defer w.WriteHeader(http.StatusBadGateway)
			w = httptest.NewRecorder()
		}
		pass.ServeHTTP(w, q)
	})
}

func survivesLostResponses(r *rig) {
	r.withLocks()
	r.a.write("k", "aa-a", append(stores.Retained(Compliance), holdHeader, "ON")...)
	r.b.loseResponses()
	for range len("aa-a") {
		r.fails(r.forward, "k", ErrUnavailable, "")
	}
	r.equal()
}

// delay fails the key's next write, and returns a function that lets it arrive.
func (r *rig) delay(key string) func() {
	late := make(chan func(), 1)
	r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if stores.Reads(q) {
			pass.ServeHTTP(w, q)
			return
		}
		q = q.Clone(r.Context())
		late <- func() { pass.ServeHTTP(httptest.NewRecorder(), q) }
		w.WriteHeader(http.StatusGatewayTimeout)
	})
	defer r.b.heal()
	r.fails(r.forward, key, ErrUnavailable, "")
	return <-late
}

func removesLateWrites(r *rig) {
	r.withLocks()
	cases := [][2]string{{"a", "a"}, {"", "a-"}, {"a", "bca"}} // what is copied before the late write, and after
	if !r.minio {
		cases = append(cases, [2]string{"a", "-a"})
	}
	for i, c := range cases {
		key := strconv.Itoa(i)
		r.a.write(key, c[0])
		r.sync(r.forward, Request{Key: key})
		r.a.write(key, c[1])
		arrive := r.delay(key)
		r.sync(r.forward, Request{Key: key})
		arrive()
		r.b.has(key, c[0]+c[1]+c[1][:1])
		r.sync(r.forward, Request{Key: key})
	}

	// This one arrives between the next attempt's plan and its write.
	r.a.write("0", "a")
	arrive := sync.OnceFunc(r.delay("0"))
	r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if !stores.Reads(q) {
			arrive()
		}
		pass.ServeHTTP(w, q)
	})
	if result := r.sync(r.forward, Request{Key: "0"}); result.Removed != 1 {
		r.Errorf("%+v, want one removal", result)
	}
	r.equal()

	r.a.write("locked", "a-", stores.Retained(Compliance)...)
	arrive = r.delay("locked")
	r.sync(r.forward, Request{Key: "locked"})
	arrive()
	r.skips(r.sync(r.forward, Request{Key: "locked"}))
	r.b.has("locked", "a-a-")
	r.idle(r.forward, Request{Key: "locked", Full: true})
}

func hidesNoConcurrentWrite(r *rig) {
	// A user writes just before the marker arrives, or just after it.
	for i, c := range []struct{ copied, before, after, want string }{
		{"", "x", "", "x"}, {"a-", "x", "", "a-x"}, {"a", "a", "", "aa"}, {"a", "", "x", "a-x"}, {"", "x-", "", "x--"},
		{"a", "x-", "", map[bool]string{false: "ax-", true: "ax"}[r.minio]}, // MinIO answers with the user's marker
	} {
		if r.minio && c.copied != "a" {
			continue // it gets no marker
		}
		key := strconv.Itoa(i)
		r.a.write(key, c.copied)
		r.sync(r.forward, Request{Key: key})
		r.a.write(key, "-")
		r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
			if stores.Reads(q) {
				pass.ServeHTTP(w, q)
				return
			}
			r.b.heal()
			r.b.write(key, c.before)
			stores.Edit(w, q, pass, func(http.Header, []byte) { r.b.write(key, c.after) })
		})
		if c.before != "" && !strings.HasSuffix(c.want, "-") {
			r.fails(r.forward, key, ErrConflict, "written at the destination")
		} else {
			r.sync(r.forward, Request{Key: key})
		}
		r.b.has(key, c.want)
	}
}

func classifiesRefusals(r *rig) {
	r.a.write("k", "a", sseHeader, "AES256")
	for status, class := range map[int]error{http.StatusForbidden: nil, http.StatusInternalServerError: nil,
		http.StatusServiceUnavailable: ErrUnavailable, http.StatusTemporaryRedirect: ErrUnavailable} {
		var refused atomic.Int64
		r.b.refuse(status, "Refused", func(q *http.Request) bool {
			return (q.URL.Query().Has("versions") || q.URL.Path == "/elsewhere") && refused.Add(1) > 0
		})
		r.fails(r.forward, "k", class, "")
		if refused.Load() != 1 {
			r.Errorf("status %d was followed by %d more requests", status, refused.Load()-1)
		}
	}
	for _, c := range []struct {
		status         int
		reads, answers bool
	}{
		{http.StatusBadGateway, false, true},
		{http.StatusBadGateway, true, false},
		{http.StatusServiceUnavailable, false, false},
		{http.StatusInsufficientStorage, false, false},
	} {
		r.b.refuse(c.status, "Refused", func(q *http.Request) bool { return c.reads || !stores.Reads(q) })
		result, err := r.a.replicatorTo(r.b).Sync(r.Context(), Request{Key: "k"})
		if !errors.Is(err, ErrUnavailable) || result.Answered != c.answers {
			r.Errorf("%+v: got %+v, %v", c, result, err)
		}
	}
	if r.minio {
		r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
			stores.Edit(w, q, pass, func(h http.Header, _ []byte) { h.Del(sseHeader) })
		})
		r.fails(r.forward, "k", nil, "ignores requests to encrypt")
		plain := &site{bucket: r.b.bucket, endpoint: Endpoint{URL: r.b.server.URL, Credentials: r.b.endpoint.Credentials}}
		r.fails(r.a.replicatorTo(plain), "k", nil, "https")
	}
	r.b.heal()
	locked := newSite(r.Rig, r.a.server, true)
	locked.write("k", "a", holdHeader, "ON")
	r.fails(locked.replicatorTo(r.b), "k", nil, "object lock")
	r.b.has("k", "")
	r.sync(r.forward, Request{Key: "k"})

	r.Set(r.b.server, r.b.bucket, "versioning", strings.Replace(versioningOn, Enabled, Suspended, 1))
	r.a.write("k", "bc")
	r.fails(r.forward, "k", ErrUnavailable, "versioning")
	r.b.versioned()
	r.sync(r.forward, Request{Key: "k"})
	r.b.has("k", "abc")
}

func abortsOwnUploads(r *rig) {
	s, err := r.forward.load(r.Context())
	r.Check(err)
	for _, mark := range [][]byte{r.forward.uploadMark(3), r.forward.uploadMark(5), r.forward.uploadMark(6),
		r.back.uploadMark(3), []byte("a user's")} {
		id, err := s.newTransfer("k").StartUpload(r.Context(), nil)
		r.Check(err)
		r.Call(r.b.server, http.MethodPut, r.b.bucket+"/k", partQuery(id, metadata.MaxParts).Encode(), string(mark))
	}
	r.Check(r.forward.AbortStaleUploads(r.Context()))
	if n := r.b.uploads("k"); n != 3 {
		r.Errorf("%d uploads are left, want all but those of this term and the earlier one", n)
	}
	r.a.upload("k", minio.ChecksumNone, nil, 9)
	r.sync(r.forward, Request{Key: "k"})
	if n := r.b.uploads("k"); n != 3 {
		r.Errorf("%d uploads are left, want those of the later term, the other owner and the user", n)
	}
}

func TestWaitingForTheBodyIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		pool := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			return &stallConn{Conn: near, timeout: time.Minute}, nil
		}}
		slow, feed := io.Pipe()
		const wait = 150 * time.Second
		time.AfterFunc(wait, func() { feed.Close() })
		ctx, body := withPacedBody(t.Context(), slow)
		q, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://127.0.0.1", body)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err = pool.RoundTrip(q); err == nil || time.Since(began) != wait+time.Minute {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}
