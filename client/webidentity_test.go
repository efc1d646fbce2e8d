package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// webClient has only the environment's credentials. Its token file contains "first-jwt".
func webClient(t *testing.T, sts string, handlers ...http.HandlerFunc) *Client {
	t.Setenv("AWS_ROLE_ARN", "role")
	t.Setenv("AWS_ENDPOINT_URL_STS", sts)
	t.Setenv(envTokenFile, filepath.Join(t.TempDir(), "token"))
	writeToken(t, "first-jwt\n")
	cfg := Config{HTTPOnly: true}
	for _, handler := range handlers {
		cfg.Endpoint += serve(t, handler) + ","
	}
	c, err := New(cfg)
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func writeToken(t *testing.T, token string) {
	must(t, os.WriteFile(os.Getenv(envTokenFile), []byte(token), 0o600))
}

// issue returns the web identity token as the session token.
func issue(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, `<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>a</AccessKeyId>
<SecretAccessKey>b</SecretAccessKey><SessionToken>%s</SessionToken><Expiration>2200-01-01T00:00:00Z</Expiration>
</Credentials></AssumeRoleWithWebIdentityResult></R>`, r.PostFormValue("WebIdentityToken"))
}

func TestWebIdentityOutlastsBusyNodesAndReadsItsTokenAgain(t *testing.T) {
	var valid atomic.Value
	var exchanges atomic.Int64
	c := webClient(t, "", hangUp, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/" && exchanges.Add(1) == 1:
			refuse(http.StatusBadRequest, "Throttling")(w, r)
		case r.URL.Path == "/":
			issue(w, r)
		case r.Header.Get("X-Amz-Security-Token") != valid.Load():
			refuse(http.StatusBadRequest, "ExpiredToken")(w, r)
		}
	})
	for _, token := range []string{"first-jwt", "first-jwt", "second-jwt"} {
		valid.Store(token)
		writeToken(t, token+"\n")
		must(t, runOperation(t, c, "get"))
	}
	if n := exchanges.Load(); n != 3 {
		t.Errorf("%d exchanges, want a throttled one and one for each token", n)
	}
}

func TestAWebIdentityTokenGoesOnlyToItsEndpoint(t *testing.T) {
	unexpected := func(_ http.ResponseWriter, r *http.Request) { t.Errorf("got %s %s", r.Method, r.URL) }
	elsewhere := serve(t, unexpected)
	sts := serve(t, func(w http.ResponseWriter, r *http.Request) {
		token := r.PostFormValue("WebIdentityToken")
		w.Header().Set("Location", elsewhere)
		w.WriteHeader(http.StatusTemporaryRedirect)
		fmt.Fprintf(w, "<R><Error><Code>Moved</Code><Message>%s</Message></Error></R>", token)
	})
	err := runOperation(t, webClient(t, sts, unexpected), "put")
	if !strings.Contains(fmt.Sprint(err), "Moved: [redacted]") || IsOutcomeUnknown(err) || errors.As(err, new(*Error)) {
		t.Errorf("a refused token: %v", err)
	}
	c := webClient(t, "", unexpected)
	writeToken(t, "\n")
	if err := runOperation(t, c, "put"); !strings.Contains(fmt.Sprint(err), "is empty") {
		t.Errorf("an empty token: %v", err)
	}
	t.Setenv("AWS_ROLE_ARN", "")
	if _, err := New(c.cfg); !IsInvalidArgument(err) {
		t.Errorf("no role: %v", err)
	}
}
