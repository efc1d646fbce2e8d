package s3

import (
	"context"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"objstore/iam"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/rdma"
)

// blameMetrics says which hook has heard of each request.
type blameMetrics struct {
	noMetrics
	heard chan string
}

func (m blameMetrics) ObserveRequest(_ string, status int, _ string, _, _ int64, _ time.Duration) {
	m.heard <- "node " + itoa(int64(status))
}

func (m blameMetrics) ObserveClientFault(_ string, status int, _, _ int64, _ time.Duration) {
	m.heard <- "client " + itoa(int64(status))
}

func TestMetricsHearOfAClientsFaultSeparately(t *testing.T) {
	marked := oerr.ByClient(io.ErrClosedPipe)
	for _, c := range []struct {
		err  error
		want string
	}{
		{&rdma.Failure{Reason: "no_answer", Err: marked}, "client 500"},
		{&rdma.Failure{Reason: "other", Err: io.ErrClosedPipe}, "node 500"},
		{rdma.Late(marked), "node 503"}, // which is SlowDown
	} {
		ts := &testServer{engine: newFake(t), health: &fakeHealth{}}
		ts.engine.readAll = true
		metrics := blameMetrics{heard: make(chan string, 1)}
		deps := ts.deps()
		deps.RDMA, deps.Metrics = &memory{late: c.err}, metrics
		h, err := New(Config{}, deps)
		if err != nil {
			t.Fatal(err)
		}
		ts.Server = httptest.NewServer(h)
		t.Cleanup(ts.Close)
		if err := ts.engine.CreateBucket(t.Context(), "bucket", ""); err != nil {
			t.Fatal(err)
		}
		ts.do(t, "PUT", "/bucket/key", []byte("x"))
		<-metrics.heard
		for _, method := range []string{"GET", "PUT"} {
			ts.rdmaDo(t, method, "/bucket/key", rdma.HeaderToken, tokenOf(1))
			if got := <-metrics.heard; got != c.want {
				t.Errorf("%s with %v: %s, expected %s", method, c.err, got, c.want)
			}
		}
	}
}

// racingEngine calls change while a request is under way: before the engine starts, or once it has
// the whole body.
type racingEngine struct {
	*object.Engine
	change    func()
	afterBody bool
}

func (e racingEngine) Put(ctx context.Context, req *object.PutRequest) (object.PutResult, error) {
	seal := req.Body.Seal
	if e.afterBody {
		req.Body.Seal = func() (object.Sealed, error) {
			e.change()
			return seal()
		}
	} else {
		e.change()
	}
	return e.Engine.Put(ctx, req)
}

func (racingEngine) UpdateVersion(context.Context, *object.UpdateRequest) (metadata.VersionID, error) {
	return metadata.VersionID{}, oerr.E("test", oerr.PreconditionFailed, nil) // the object was replaced
}

func TestLosingARaceWithAnotherRequestIsNotTheNodesFault(t *testing.T) {
	s := startTeam(t)
	user := s.cluster.AddUser("user", iam.Change{Attach: []string{"own-buckets"}})
	s.expect(user, "(200)", "PUT /shared", "")
	recreate := func() {
		s.expect(user, "(204)", "DELETE /shared", "")
		s.expect(user, "(200)", "PUT /shared", "")
	}
	for _, c := range []struct {
		line, body string
		afterBody  bool
	}{
		{"PUT /shared/key", strings.Repeat("x", 64<<10), false},
		{"PUT /shared/key", strings.Repeat("x", 64<<10), true},
		{"DELETE /shared/key?tagging", "", false},
	} {
		metrics, deps := blameMetrics{heard: make(chan string, 1)}, s.deps()
		deps.Metrics = metrics
		deps.Engine = racingEngine{s.store.Engine, recreate, c.afterBody}
		h, err := New(Config{}, deps)
		s.check(h, err)
		r := s.build(user, c.line, c.body)
		r.RemoteAddr = "127.0.0.1:1"
		h.ServeHTTP(httptest.NewRecorder(), r)
		if got := <-metrics.heard; got != "client 503" {
			t.Errorf("%s, after the body is %t: %s", c.line, c.afterBody, got)
		}
	}
}
