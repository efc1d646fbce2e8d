package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDriveErrorsHaveNoOperationNames(t *testing.T) {
	const message = `"node node.lab: node.replace: drives.add: cluster.lock_folder: /mnt/node.a: in use"`
	for status, body := range map[int]string{
		http.StatusBadRequest: `{"kind":"invalid_argument","message":` + message + `}`,
		http.StatusOK:         `{"drive":1,"op":"check","error":` + message + `}`,
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}))
		_, _, errs := run(t, []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, "admin", "drive", "check", "1", "--endpoint", s.URL)
		s.Close()
		if !strings.HasSuffix(errs, "node node.lab: /mnt/node.a: in use\n") {
			t.Errorf("status %d: %q", status, errs)
		}
	}
}
