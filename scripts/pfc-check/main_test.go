package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"objstore/internal/fabric/cli"
	"objstore/internal/oerr"
)

func TestNodesAreReachedWithACredentialOnly(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	for _, c := range []struct {
		endpoint, dir string
		kind          oerr.Kind
	}{{"http://127.0.0.1:1", "", oerr.InvalidArgument}, {"", t.TempDir(), oerr.InvalidArgument}, {"127.0.0.1:1", "", oerr.InvalidArgument}} {
		if _, _, err := nodes(t.Context(), c.endpoint, c.dir); !oerr.Is(err, c.kind) {
			t.Errorf("endpoint %q, folder %q: %v, expected %s", c.endpoint, c.dir, err, c.kind)
		}
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "root")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	if _, _, err := nodes(t.Context(), "http://127.0.0.1:1", ""); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("nobody there: %v", err)
	}
}

func TestAStatusIsTheProcesssOwn(t *testing.T) {
	for _, c := range []struct {
		err  error
		want int
	}{{nil, 0}, {&cli.Status{Code: 4}, 4}, {&cli.Status{Code: 70, Err: errors.New("x")}, 70}, {errors.New("unknown command"), cli.StatusUsage}} {
		if got := status(c.err); got != c.want {
			t.Errorf("%v: status %d, expected %d", c.err, got, c.want)
		}
	}
}

func TestTemporaryCredentialsAreSentWithTheirToken(t *testing.T) {
	tokens := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tokens <- r.Header.Get("X-Amz-Security-Token")
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_SESSION_TOKEN", "token")
	for key, want := range map[string]string{"ASIATEMPORARY": "token", "OBJPERMANENT": ""} {
		t.Setenv("AWS_ACCESS_KEY_ID", key)
		_, _, err := nodes(t.Context(), server.URL, "")
		if len(tokens) == 0 || <-tokens != want {
			t.Errorf("%s was not sent with the token %q: %v", key, want, err)
		}
	}
}
