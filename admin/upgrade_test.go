package admin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// clientOf returns a client with one endpoint for each handler. A nil handler is a node that is down.
func clientOf(t *testing.T, handlers ...http.HandlerFunc) *Client {
	var endpoints []string
	for _, h := range handlers {
		s := httptest.NewServer(h)
		t.Cleanup(s.Close)
		if h == nil {
			defer s.Close() // after the other servers have their ports
		}
		endpoints = append(endpoints, s.URL)
	}
	c, err := NewClient(endpoints, "access", "not-a-secret", "us-east-1")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func answer(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func TestAFinalizeThatLostItsAnswerMayHaveBegun(t *testing.T) {
	broken := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	refusing := answer(http.StatusPreconditionFailed, `{"kind":"precondition_failed","message":"node n1 is down"}`)
	for name, tc := range map[string]struct {
		nodes        []http.HandlerFunc
		fails, begun bool
	}{
		"broken":                {[]http.HandlerFunc{broken}, true, true},
		"broken, then down":     {[]http.HandlerFunc{broken, nil}, true, true},
		"broken, then refused":  {[]http.HandlerFunc{broken, refusing}, true, true},
		"broken, then finished": {[]http.HandlerFunc{broken, answer(http.StatusOK, "{}")}, false, false},
		"down":                  {[]http.HandlerFunc{nil}, true, false},
		"refused":               {[]http.HandlerFunc{refusing}, true, false},
	} {
		_, err := clientOf(t, tc.nodes...).FinalizeUpgrade(t.Context())
		if (err != nil) != tc.fails || strings.Contains(fmt.Sprint(err), "finalizing may have begun") != tc.begun {
			t.Errorf("%s: %v", name, err)
		}
	}
}
