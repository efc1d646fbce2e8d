package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/metadata"
	"objstore/s3/auth/authtest"
)

type fakeHealth struct {
	err        error
	ready      atomic.Int32 // checks
	notServing error
}

func (h *fakeHealth) Serving(context.Context) error { return h.notServing }
func (h *fakeHealth) Live(context.Context) error    { return nil }
func (h *fakeHealth) Ready(context.Context) error   { h.ready.Add(1); return h.err }
func (h *fakeHealth) Cluster(context.Context) error { return h.err }

var errWritesFail = errors.New("writes fail")

func (h *fakeHealth) ClusterReads(context.Context) error {
	if errors.Is(h.err, errWritesFail) {
		return nil
	}
	return h.err
}

// observed is what the metrics hook was told.
type observed struct {
	op      string
	status  int
	code    string
	in, out int64
}

// noMetrics counts nothing. Other metrics embed it.
type noMetrics struct{}

func (noMetrics) ObserveRequest(string, int, string, int64, int64, time.Duration) {}
func (noMetrics) ObserveClientFault(string, int, int64, int64, time.Duration)     {}
func (noMetrics) ObserveReceived(int)                                             {}
func (noMetrics) ObserveSent(int)                                                 {}
func (noMetrics) ObserveBatchEntries(int, int)                                    {}
func (noMetrics) ObserveRepeatedWrite(string)                                     {}

type fakeMetrics struct {
	noMetrics
	mu  sync.Mutex
	all []observed
}

func (m *fakeMetrics) ObserveRequest(op string, status int, code string, in, out int64, _ time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all = append(m.all, observed{op, status, code, in, out})
}

func (m *fakeMetrics) ObserveClientFault(op string, status int, in, out int64, d time.Duration) {
	m.ObserveRequest(op, status, "", in, out, d)
}

func (m *fakeMetrics) last() observed {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.all) == 0 {
		return observed{}
	}
	return m.all[len(m.all)-1]
}

const (
	testKey    = "AKTEST"
	testSecret = "a-secret/for+tests"
)

// testServer is a real HTTP server over the fake engine.
type testServer struct {
	*httptest.Server
	engine  *fakeEngine
	metrics *fakeMetrics
	health  *fakeHealth
}

// newGroup0 returns a cluster without buckets, whose root has the key of signer.
func newGroup0(t testing.TB) *iamtest.Cluster {
	return iamtest.New(t, iamtest.Options{AccessKey: testKey, Secret: testSecret})
}

// reachableReplicas accepts the destination of every replication rule.
type reachableReplicas struct{}

func (reachableReplicas) ProbeReplication(context.Context, string, *metadata.ReplicationRule) error {
	return nil
}

// requiredDeps has only the dependencies that a Handler cannot do without.
func requiredDeps(engine Engine, a *iam.Authority) Deps {
	return Deps{Engine: engine, Authority: a, KeyGrants: testGrants{}, Targets: a, Replication: reachableReplicas{},
		Health: &fakeHealth{}, Metrics: noMetrics{}}
}

// rootDeps is requiredDeps for an engine whose only bucket is "bucket", and whose only user is signer.
func rootDeps(t testing.TB, engine Engine) Deps {
	group0 := newGroup0(t)
	group0.AddBucket("bucket", iam.RootID)
	return requiredDeps(engine, group0.Authority)
}

func (ts *testServer) deps() Deps {
	deps := requiredDeps(ts.engine, ts.engine.group0.Authority)
	deps.Health, deps.Metrics = ts.health, ts.metrics
	return deps
}

func start(t testing.TB, cfg Config) *testServer {
	t.Helper()
	return startOn(t, cfg, nil)
}

// startOn serves connections in memory, unless p is nil.
func startOn(t testing.TB, cfg Config, p *pipes) *testServer {
	t.Helper()
	ts := &testServer{engine: newFake(t), metrics: &fakeMetrics{}, health: &fakeHealth{}}
	ts.engine.readAll = true
	h, err := New(cfg, ts.deps())
	if err != nil {
		t.Fatal(err)
	}
	ts.Server = httptest.NewUnstartedServer(h)
	ConfigureServer(ts.Config)
	if p != nil {
		ts.Listener.Close()
		ts.Listener = p
	}
	ts.Start()
	if p != nil {
		ts.Client().Transport.(*http.Transport).DialContext = p.dial
	}
	t.Cleanup(ts.Close)
	if err := ts.engine.CreateBucket(context.Background(), "bucket", ""); err != nil {
		t.Fatal(err)
	}
	return ts
}

func signer() *authtest.Signer {
	return &authtest.Signer{AccessKey: testKey, Secret: testSecret, Region: "us-east-1", Now: time.Now()}
}

// answer is a response, read whole.
type answer struct {
	*http.Response
	body []byte
	err  error // of reading the body
}

// request makes a request; the path is put on the wire as it is.
func (ts *testServer) request(t testing.TB, method, pathQuery string, body []byte, headers ...string) *http.Request {
	t.Helper()
	r, err := http.NewRequest(method, ts.URL+pathQuery, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	return r
}

func (ts *testServer) send(t testing.TB, r *http.Request) answer {
	t.Helper()
	res, err := ts.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return answer{res, body, err}
}

// do signs with a literal hash and sends.
func (ts *testServer) do(t testing.TB, method, pathQuery string, body []byte, headers ...string) answer {
	t.Helper()
	r := ts.request(t, method, pathQuery, body, headers...)
	signer().Sign(r, authtest.Hash(body))
	return ts.send(t, r)
}

// code is the S3 code of an error answer, or "" and the status.
func (a answer) code() string {
	_, rest, ok := strings.Cut(string(a.body), "<Code>")
	if !ok {
		return fmt.Sprintf("(%d)", a.StatusCode)
	}
	c, _, _ := strings.Cut(rest, "</Code>")
	return c
}
