package s3

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"objstore/erasure"
	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/object/objecttest"
	"objstore/s3/auth/authtest"
	"objstore/shard/shardtest"
)

type dataMetrics struct {
	fakeMetrics
	received, sent atomic.Int64
}

func (m *dataMetrics) ObserveReceived(n int) { m.received.Add(int64(n)) }
func (m *dataMetrics) ObserveSent(n int)     { m.sent.Add(int64(n)) }

func startObserved(t *testing.T) (*browserServer, *dataMetrics) {
	profile, m := erasure.Profile{K: 2, M: 1}, new(dataMetrics)
	source := objecttest.NewSource(profile, profile.N())
	engine := newEngine(t, source, objecttest.NewRouter(source), shardtest.NewCluster(profile.N()))
	s := &browserServer{testServer: &testServer{}, iam: iamtest.New(t, iamtest.Options{})}
	s.iam.AddBucketWithID("bucket", iam.RootID, source.View().Buckets["bucket"].ID)
	deps := requiredDeps(engine, s.iam.Authority)
	deps.Metrics = m
	var err error
	s.handler, err = New(Config{}, deps)
	if err != nil {
		t.Fatal(err)
	}
	s.Server = httptest.NewServer(s.handler)
	t.Cleanup(s.Close)
	return s, m
}

func TestOnlyObjectDataIsObserved(t *testing.T) {
	s, m := startObserved(t)
	fields := s.signFields(t, "form")
	s.expectPost(t, "(204)", fields, "file")
	s.expectOK(t, "PUT", "/bucket/key", "0123456789")
	s.expectOK(t, "GET", "/bucket/key", "")
	s.expectCode(t, "(206)", "GET", "/bucket/key", "", "Range", "bytes=1-3")
	s.expectOK(t, "HEAD", "/bucket/key", "")
	s.expectOK(t, "GET", "/bucket?list-type=2", "")
	s.expectCode(t, "NoSuchKey", "GET", "/bucket/absent", "")
	remove := "<Delete><Object><Key>key</Key></Object></Delete>"
	s.expectOK(t, "POST", "/bucket?delete", remove, "x-amz-checksum-crc32", crcB64([]byte(remove)))
	s.Close() // waits for the handlers
	if received, want := m.received.Load(), int64(10+len(fields.encode("file"))); received != want || m.sent.Load() != 13 {
		t.Errorf("received %d bytes, want %d; sent %d, want 13", received, want, m.sent.Load())
	}
}

// laggingRecorder notes how far the observed bytes fall behind those written.
type laggingRecorder struct {
	*httptest.ResponseRecorder
	m   *dataMetrics
	lag int64
}

func (w *laggingRecorder) Write(p []byte) (int, error) {
	w.lag = max(w.lag, int64(w.Body.Len())-w.m.sent.Load())
	return w.ResponseRecorder.Write(p)
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

func TestObjectDataIsObservedWhileTheRequestRuns(t *testing.T) {
	s, m := startObserved(t)
	const half = 3 << 20
	body := random(2 * half)
	var midway int64
	note := readFunc(func([]byte) (int, error) {
		midway = m.received.Load()
		return 0, io.EOF
	})
	put := s.request(t, "PUT", "/bucket/key", body)
	rootSigner().Sign(put, authtest.Hash(body))
	put.Body = io.NopCloser(io.MultiReader(iotest.HalfReader(bytes.NewReader(body[:half])), note, bytes.NewReader(body[half:])))
	stored := httptest.NewRecorder()
	s.handler.ServeHTTP(stored, put)
	if stored.Code != http.StatusOK || midway != half {
		t.Fatalf("PUT: status %d; %d bytes were observed after %d", stored.Code, midway, half)
	}

	get, w := s.request(t, "GET", "/bucket/key", nil), &laggingRecorder{ResponseRecorder: httptest.NewRecorder(), m: m}
	rootSigner().Sign(get, authtest.Hash(nil))
	s.handler.ServeHTTP(w, get)
	if m.sent.Load() != 2*half || w.lag != 0 {
		t.Errorf("GET: observed %d bytes, at times %d fewer than were written", m.sent.Load(), w.lag)
	}
}
