package s3

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"

	"objstore/iam"
	"objstore/internal/edge/batchget"
	"objstore/s3/rdma"
)

const postBatch = "POST /bucket?objstore-batch"

var (
	declineOK = Config{RDMA: rdma.Config{DeclineOK: true}}
	withToken = []string{"x-amz-rdma-token", rdmaToken}
)

// restart replaces the handler with one that has other settings and dependencies.
func (s *teamServer) restart(cfg Config, change func(*Deps)) {
	deps := s.deps()
	change(&deps)
	handler, err := New(cfg, deps)
	s.check(handler, err)
	s.testServer = &testServer{Server: httptest.NewServer(handler)}
	s.t.Cleanup(s.Close)
}

func batchOf(keys ...string) batchget.Request {
	var req batchget.Request
	for _, key := range keys {
		req.Entries = append(req.Entries, batchget.Entry{Key: key})
	}
	return req
}

func (s *teamServer) encode(req batchget.Request) string {
	text, err := json.Marshal(req)
	s.check(text, err)
	return string(text)
}

// batchAnswer is a decoded response. bodies are empty unless they came by HTTP.
type batchAnswer struct {
	answer
	results  []batchget.Result
	statuses []int
	bodies   []string
}

// batch sends a batched GET that must get a manifest.
func (s *teamServer) batch(who *iam.Identity, req batchget.Request, headers ...string) batchAnswer {
	s.t.Helper()
	a := batchAnswer{answer: s.send(s.t, s.build(who, postBatch, s.encode(req), headers...))}
	if a.StatusCode != http.StatusOK || a.err != nil {
		s.t.Fatalf("batch: %d %.300s, %v", a.StatusCode, a.body, a.err)
	}
	rest := bytes.NewBuffer(a.body)
	if a.Header.Get("Content-Type") == batchget.ContentTypeManifest {
		rest = bytes.NewBuffer(batchget.Frame(a.body))
	}
	manifest, err := batchget.ReadManifest(rest, len(req.Entries))
	s.check(manifest, err)
	a.results = manifest.Results
	for _, r := range a.results {
		a.statuses, a.bodies = append(a.statuses, r.Status), append(a.bodies, string(rest.Next(int(r.Length))))
	}
	if rest.Len() > 0 {
		s.t.Fatalf("%d bytes follow the last body", rest.Len())
	}
	return a
}

func (s *teamServer) expectStatuses(a batchAnswer, want ...int) {
	s.t.Helper()
	if !slices.Equal(a.statuses, want) {
		s.t.Errorf("got %+v, want the statuses %v", a.results, want)
	}
}
