package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestHealthcheckFindsTheLocalNodeAndItsScheme(t *testing.T) {
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`{"status":"ok"}`)) }))
	defer node.Close()
	address := node.Listener.Addr().String()
	_, port, _ := strings.Cut(address, ":")
	file := filepath.Join(t.TempDir(), "objstore.env")
	for _, flags := range []string{"--s3 " + address, "--s3=:" + port, "--s3 1 --s3 0.0.0.0:" + port} {
		if err := os.WriteFile(file, []byte(`OBJSTORE_FLAGS="`+flags+`"`), 0o600); err != nil {
			t.Fatal(err)
		}
		if code, out, errs := run(t, []string{"OBJSTORE_ENV_FILE=" + file}, "healthcheck"); code != exitOK || out != node.URL+": ready\n" {
			t.Errorf("%s: status %d, %q, %q", flags, code, out, errs)
		}
	}
	if code, _, errs := run(t, nil, "healthcheck", "--endpoint", address); code != exitOK {
		t.Errorf("an address without a scheme: status %d, %q", code, errs)
	}
}

func TestHealthcheckSaysWhyANodeMayNotStop(t *testing.T) {
	for status, want := range map[int]string{
		http.StatusOK:                 "this node may stop",
		http.StatusPreconditionFailed: "do not stop this node: repair is pending",
		http.StatusNotFound:           "stop check failed",
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = w.Write([]byte(`{"status":"ok","reason":"repair is pending"}`))
		}))
		code, out, errs := run(t, nil, "healthcheck", "--check", "stop", "--endpoint", node.URL)
		node.Close()
		if (code == exitOK) != (status == http.StatusOK) || !strings.Contains(out+errs, want) {
			t.Errorf("%d: status %d, %q, %q", status, code, out, errs)
		}
	}
}

// With an unset variable in a script, the local node's answer would let the script stop another node.
func TestHealthcheckDoesNotAskTheLocalNodeForAnEmptyEndpoint(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"status":"ok"}`))
	}))
	defer node.Close()
	file := filepath.Join(t.TempDir(), "objstore.env")
	if err := os.WriteFile(file, []byte(`OBJSTORE_FLAGS="--s3 `+node.Listener.Addr().String()+`"`), 0o600); err != nil {
		t.Fatal(err)
	}
	environ := []string{"OBJSTORE_ENV_FILE=" + file}
	code, out, errs := run(t, environ, "healthcheck", "--check", "stop", "--endpoint", "")
	if code != exitUsage || !strings.Contains(errs, "is empty") {
		t.Errorf("an empty endpoint: status %d, %q, %q", code, out, errs)
	}
	code, out, errs = run(t, environ, "healthcheck", "--check", "stop")
	if code != exitOK {
		t.Errorf("no endpoint: status %d, %q, %q", code, out, errs)
	}
}
