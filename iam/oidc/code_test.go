package oidc

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/iam/oidc/oidctest"
)

func startSignIn(t *testing.T) (*oidctest.Server, *Verifier, *SignIn) {
	p := oidctest.Serve(t)
	return p, must(New(Config{Issuer: p.URL, CA: p.CA}, time.Now)),
		&SignIn{ClientID: "console", RedirectURL: "https://localhost/back", Scopes: []string{"email", "openid"}, Seed: "the-seed"}
}

func redeem(t *testing.T, p *oidctest.Server, v *Verifier, s *SignIn, more claims) error {
	back := p.Approve(must(v.AuthURL(t.Context(), s, false)), "alice", more)
	_, err := v.Redeem(t.Context(), s, back.Query().Get("code"))
	return err
}

func TestOnlyThisSignInsTokenIsAccepted(t *testing.T) {
	p, v, s := startSignIn(t)
	if target := must(v.AuthURL(t.Context(), s, true)); strings.Contains(target, s.Seed) || strings.Contains(target, s.derive("verifier")) ||
		!strings.Contains(target, "scope=openid+email&") || !strings.Contains(target, "prompt=login") {
		t.Errorf("the browser goes to %s", target)
	}
	if err := redeem(t, p, v, s, claims{"azp": "console", "aud": []string{"other", "console"}}); err != nil {
		t.Error(err)
	}
	for _, c := range []claims{{"nonce": nil}, {"nonce": s.State()}, {"nonce": []string{}}, {"aud": oidctest.Audience}, {"azp": "other"}, {"iss": "other"}} {
		if err := redeem(t, p, v, s, c); !errors.Is(err, ErrInvalid) {
			t.Errorf("%v: got %v", c, err)
		}
	}
	back := p.Approve(must(v.AuthURL(t.Context(), s, false)), "alice", nil)
	s.Seed = "another browser's"
	if _, err := v.Redeem(t.Context(), s, back.Query().Get("code")); !errors.As(err, new(*Refusal)) {
		t.Errorf("a code of another sign-in: got %v", err)
	}
}

func TestTheClientAuthenticatesAsTheProviderAsks(t *testing.T) {
	for _, c := range []struct{ secret, methods, want string }{
		{"", `["client_secret_basic", "none"]`, "form console:"},
		{"s3cret", `null`, "header console:s3cret"},
		{"s3cret", `"malformed"`, "header console:s3cret"},
		{"s3cret", `["client_secret_post", "client_secret_basic"]`, "header console:s3cret"},
		{"s3cret", `["client_secret_post"]`, "form console:s3cret"},
	} {
		p, v, s := startSignIn(t)
		s.ClientSecret = c.secret
		var got atomic.Value
		p.Intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
			if id, secret, ok := r.BasicAuth(); ok {
				got.Store("header " + id + ":" + secret)
			} else if r.URL.Path == "/token" {
				got.Store("form " + r.PostFormValue("client_id") + ":" + r.PostFormValue("client_secret"))
			} else if r.URL.Path != "/keys" {
				fmt.Fprintf(w, `{"token_endpoint_auth_methods_supported": %s, "issuer": "%[2]s", "jwks_uri": "%[2]s/keys",
					"authorization_endpoint": "%[2]s/auth", "token_endpoint": "%[2]s/token"}`, c.methods, "https://"+r.Host)
				return true
			}
			return false
		}))
		if err := redeem(t, p, v, s, nil); err != nil || got.Load() != c.want {
			t.Errorf("%+v: got %v, %v", c, got.Load(), err)
		}
	}
}

func TestTheClientSecretGoesOnlyToTheTokenEndpoint(t *testing.T) {
	p, v, s := startSignIn(t)
	s.ClientSecret = "s3cret"
	must(v.AuthURL(t.Context(), s, false))
	for want, answer := range map[string]func(http.ResponseWriter, *http.Request){
		"answered 307": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
		},
		"answered 500": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "s3cret", http.StatusInternalServerError) },
		"no ID token":  func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"access_token": "a"}`) },
		"invalid_client": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"error": "invalid_client", "error_description": "s3cret is wrong"}`)
		},
	} {
		p.Intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
			answer(w, r)
			return true
		}))
		if text := fmt.Sprint(redeem(t, p, v, s, nil)); !strings.Contains(text, want) || strings.Contains(text, "s3cret") {
			t.Errorf("got %s, want %s", text, want)
		}
	}
}

func TestEndpointsNeedHTTPSAndAreFetchedRarely(t *testing.T) {
	for _, schemes := range [][2]string{{"http", "https"}, {"https", "http"}, {"javascript", "https"}} {
		p, _, s := startSignIn(t)
		now := time.Now()
		v := must(New(Config{Issuer: p.URL, CA: p.CA}, func() time.Time { return now }))
		var fetches atomic.Int32
		p.Intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
			fetches.Add(1)
			fmt.Fprintf(w, `{"issuer": "https://%s", "jwks_uri": "k", "authorization_endpoint": "%s://%[1]s/", "token_endpoint": "%[3]s://%[1]s/"}`,
				r.Host, schemes[0], schemes[1])
			return true
		}))
		for range 3 {
			if _, err := v.AuthURL(t.Context(), s, false); !strings.Contains(fmt.Sprint(err), "needs an https://") || fetches.Load() != 1 {
				t.Errorf("%v: got %v after %d fetches", schemes, err, fetches.Load())
			}
		}
		p.Intercept.Store(nil)
		now = now.Add(fetchInterval)
		must(v.AuthURL(t.Context(), s, false))
	}
}
