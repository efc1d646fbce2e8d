package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestDriveStatusNamesTheNodeAlthoughRelease05SendsOnlyItsNumber(t *testing.T) {
	for info, want := range map[string]string{
		`{"nodes":[{"id":2,"name":"n3"},{"id":4,"name":"n2"}]}`: "drive  1 of node n3, active\n",
		"": "drive  1 of node 2, active\n", // the user may not list the nodes
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body := info
			if r.URL.Path == "/v1/drive" {
				body = `{"drive":1,"node":2,"state":"active"}`
			} else if info == "" {
				body = `{"kind":"permission_denied","message":"denied"}`
				w.WriteHeader(http.StatusForbidden)
			}
			_, _ = io.WriteString(w, body)
		}))
		code, out, errs := run(t, []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, "admin", "drive", "status", "1", "--endpoint", s.URL)
		s.Close()
		if code != exitOK || out != want {
			t.Errorf("status %d and %q, want %q: %s", code, out, want, errs)
		}
	}
}
