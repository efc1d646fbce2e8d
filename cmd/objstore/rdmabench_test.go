package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"objstore/client/bench"
)

// keep is an S3 server that keeps what it gets, and loses what lose says.
func keep(t *testing.T, lose func(key string) bool) []string {
	var mu sync.Mutex
	objects := map[string][]byte{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		switch r.Method {
		case "PUT":
			w.Header().Set("ETag", `"stored"`)
			if _, there := objects[r.URL.Path]; there && lose(r.URL.Path) {
				return // the object of before stays
			}
			objects[r.URL.Path] = body
		case "DELETE":
			delete(objects, r.URL.Path)
		case "GET":
			w.Write(objects[r.URL.Path])
		}
	}))
	t.Cleanup(func() {
		s.Close()
		for key, body := range objects {
			if len(body) > 0 {
				t.Errorf("%s was left", key)
			}
		}
	})
	return []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "AWS_ENDPOINT_URL=" + s.URL}
}

func TestRDMABenchMeasuresHTTPAloneWhereItIsAsked(t *testing.T) {
	for _, op := range []string{"put", "get"} {
		aws := keep(t, func(string) bool { return false })
		code, out, errs := run(t, aws, "rdma-bench", "--op", op, "--via", "http", "--sizes", "1,70000", "--concurrency", "2", "--count", "21", "--rounds", "2", "--verify", "--json")
		var rep bench.Report
		if err := json.Unmarshal([]byte(out), &rep); err != nil || code != 0 || len(rep.Rows) != 2 {
			t.Fatalf("%s: status %d, %v, %q, %q", op, code, err, out, errs)
		}
		for _, r := range rep.Rows {
			if r.Ops != 21 || r.Errors != 0 || r.Bytes != 21*r.Size || r.HTTPBytes != r.Bytes || r.RDMABytes != 0 || r.MiBPerS <= 0 || len(r.Declined) != 0 {
				t.Errorf("%s: %+v", op, r)
			}
		}
		if code, out, errs := run(t, aws, "rdma-bench", "--op", op, "--via", "http", "--sizes", "1KiB", "--duration", "40ms"); code != 0 || !strings.Contains(out, "CARRIED BY") {
			t.Errorf("%s: status %d, %q, %q", op, code, out, errs)
		}
	}
}

func TestRDMABenchFindsABodyThatWasNotStored(t *testing.T) {
	lost := false
	aws := keep(t, func(string) bool { was := lost; lost = true; return !was })
	code, out, errs := run(t, aws, "rdma-bench", "--op", "put", "--via", "http", "--sizes", "200000", "--concurrency", "1", "--count", "12", "--verify", "--json")
	var rep bench.Report
	if err := json.Unmarshal([]byte(out), &rep); err != nil || code != exitNotAsAsked || rep.Rows[0].Errors != 1 || rep.Rows[0].Ops != 11 || !strings.Contains(errs, "wrong bytes between 0 and 65536") {
		t.Errorf("status %d, %v, %q, %q", code, err, out, errs)
	}
}

func TestRDMABenchSaysWhyRDMACannotBeUsed(t *testing.T) {
	aws := keep(t, func(string) bool { return false })
	code, out, errs := run(t, aws, "rdma-bench", "--op", "put", "--adapter", "nosuch0")
	if code != exitFailed || out != "" || !strings.Contains(errs, "RDMA is unavailable") || !strings.Contains(errs, "via http") {
		t.Errorf("status %d, %q, %q", code, out, errs)
	}
}
