package client

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"objstore/s3/rdma"
)

// scriptedServer refuses requests with the given reasons in turn, then accepts all. It records what was asked.
type scriptedServer struct {
	mu            sync.Mutex
	reasons, seen []string
}

func (s *scriptedServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == livePath {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	kind := "http"
	if r.URL.Path == rdma.ConnectPath {
		kind = "connect"
	} else if r.Header.Get(rdma.HeaderToken) != "" {
		kind = "token/" + cmp.Or(r.Header.Get(rdma.HeaderTimeout), "none")
	}
	s.seen = append(s.seen, kind)
	if len(s.reasons) == 0 {
		w.Header().Set(replyHeader, "200")
		w.Header().Set(bytesHeader, "1")
		w.Header().Set("ETag", `"stored"`)
		return
	}
	status, code := http.StatusNotImplemented, "NotImplemented"
	if reason := s.reasons[0]; reason == "busy" || reason == "limit" || reason == "late" {
		status, code = http.StatusServiceUnavailable, "SlowDown"
	}
	w.Header().Set(replyHeader, "501")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Reason>%s</Reason></Error>", code, s.reasons[0])
	s.reasons = s.reasons[1:]
}

func TestRetriesComeBeforeFallback(t *testing.T) {
	for _, c := range []struct {
		transport                   Transport
		puts                        int
		reasons, requests, declined string
	}{
		{TransportAny, 1, "busy", "token/600 token/600", ""},
		{TransportAny, 1, "busy busy busy", "token/600 token/600 http http", "busy"},
		{TransportRC, 1, "busy busy", "connect connect http", "busy"},
		{TransportRC, 2, "limit", "connect http http", "limit"},
		{TransportAny, 1, "late", "token/600 http", "late"},
		{TransportRC, 2, "off", "connect http http", "off"},
		{TransportAny, 1, "foreign_headers", "token/600 http", "foreign_headers"},
		{TransportAny, 1, "self_test no_device", "token/600 connect http", "self_test"},
		{TransportAny, 1, "NotImplemented", "token/600 http", "NotImplemented"},
		{TransportDC, 1, "self_test", "token/600 http", "self_test"},
	} {
		script := &scriptedServer{reasons: strings.Fields(c.reasons)}
		server := httptest.NewServer(script)
		t.Cleanup(server.Close)
		client := newTestClient(t, Config{Endpoint: server.URL, Device: "mlx5_3", Transport: c.transport, Retries: 1})
		b, err := client.Alloc(1)
		if err != nil {
			t.Fatal(err)
		}
		for range c.puts {
			if res, err := client.Put(t.Context(), "bucket", "key", b, 1); err != nil || res.Declined != c.declined || res.RDMA != (c.declined == "") {
				t.Errorf("%+v: %+v, %v", c, res, err)
			}
		}
		server.Close()
		if got := strings.Join(script.seen, " "); got != c.requests {
			t.Errorf("%+v: requests %q", c, got)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}
}
