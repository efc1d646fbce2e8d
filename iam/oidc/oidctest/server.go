package oidctest

import (
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/oauth2"
)

// Server is an Issuer that serves discovery, its keys and a token endpoint on loopback. It is for
// the faults that a real provider does not produce on demand.
type Server struct {
	*Issuer
	CA string // PEM
	// Intercept, if set, sees each request first. It returns true if it has answered.
	Intercept atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]

	grants sync.Map // by code
}

type grant struct {
	request url.Values
	idToken string
}

// Serve starts a server that ends with the test.
func Serve(t testing.TB) *Server {
	s := &Server{Issuer: New(t)}
	server := httptest.NewTLSServer(http.HandlerFunc(s.serve))
	t.Cleanup(server.Close)
	s.URL, s.CA = server.URL, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	return s
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if intercept := s.Intercept.Load(); intercept != nil && (*intercept)(w, r) {
		return
	}
	switch r.URL.Path {
	case "/keys":
		fmt.Fprint(w, s.Keys())
	case "/token":
		stored, _ := s.grants.LoadAndDelete(r.PostFormValue("code"))
		g, ok := stored.(grant)
		answer := map[string]string{"access_token": "unused", "id_token": g.idToken}
		if !ok || g.request.Get("code_challenge") != oauth2.S256ChallengeFromVerifier(r.PostFormValue("code_verifier")) ||
			g.request.Get("redirect_uri") != r.PostFormValue("redirect_uri") {
			w.WriteHeader(http.StatusBadRequest)
			answer = map[string]string{"error": "invalid_grant"}
		}
		_ = json.NewEncoder(w).Encode(answer) // the client reports a short answer
	default:
		fmt.Fprintf(w, `{"issuer": "https://%[1]s", "jwks_uri": "https://%[1]s/keys",
			"authorization_endpoint": "https://%[1]s/auth", "token_endpoint": "https://%[1]s/token"}`, r.Host)
	}
}

// Approve plays a person who signs in at authURL. It returns the address to which the provider
// sends the browser back. claims is as in Token.
func (s *Server) Approve(authURL, subject string, claims map[string]any) *url.URL {
	auth, err := url.Parse(authURL)
	s.check(err)
	request, code := auth.Query(), rand.Text()
	all := map[string]any{"nonce": request.Get("nonce"), "aud": request.Get("client_id")}
	maps.Copy(all, claims)
	s.grants.Store(code, grant{request, s.Token(subject, all)})
	back, err := url.Parse(request.Get("redirect_uri"))
	s.check(err)
	back.RawQuery = url.Values{"code": {code}, "state": {request.Get("state")}}.Encode()
	return back
}
