package oidc

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"objstore/iam/oidc/oidctest"
)

type claims = map[string]any

var audiences = []string{"unused", oidctest.Audience}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestOnlyAValidTokenIsAccepted(t *testing.T) {
	issuer := oidctest.New(t)
	v := must(New(Config{Issuer: issuer.URL, Keys: issuer.Keys()}, time.Now))
	parts := strings.Split(issuer.Token("pod", nil), ".")
	hmac := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: []byte(issuer.Keys())}, nil))
	for name, c := range map[string]struct {
		token string
		want  error
	}{
		"valid":           {issuer.Token("pod", claims{"aud": []string{"other", oidctest.Audience}}), nil},
		"expired":         {issuer.Token("pod", claims{"exp": time.Now().Unix() - 1}), ErrExpired},
		"no expiry":       {issuer.Token("pod", claims{"exp": nil}), ErrInvalid},
		"not yet valid":   {issuer.Token("pod", claims{"nbf": time.Now().Unix() + 1800}), ErrInvalid},
		"other audience":  {issuer.Token("pod", claims{"aud": "other"}), ErrInvalid},
		"no audience":     {issuer.Token("pod", claims{"aud": nil}), ErrInvalid},
		"other issuer":    {issuer.Token("pod", claims{"iss": "other"}), ErrInvalid},
		"other key":       {oidctest.New(t).Token("pod", nil), ErrInvalid},
		"no subject":      {issuer.Token("", claims{"sub": nil, "Sub": "pod"}), ErrInvalid},
		"long subject":    {issuer.Token(strings.Repeat("s", MaxSubject+1), nil), ErrInvalid},
		"too large":       {issuer.Token("pod", claims{"x": strings.Repeat("x", MaxToken)}), ErrInvalid},
		"unsigned":        {base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + parts[1] + ".", ErrInvalid},
		"changed payload": {parts[0] + "." + strings.Split(issuer.Token("admin", nil), ".")[1] + "." + parts[2], ErrInvalid},
		"symmetric":       {must(must(hmac.Sign(must(base64.RawURLEncoding.DecodeString(parts[1])))).CompactSerialize()), ErrInvalid},
	} {
		if _, err := v.Verify(t.Context(), c.token, audiences); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// No public key verifies such a token either, so only the reason shows that this check works.
func TestUnsignedAndHMACTokensAreRefusedForTheirAlgorithm(t *testing.T) {
	issuer := oidctest.New(t)
	v := must(New(Config{Issuer: issuer.URL, Keys: issuer.Keys()}, time.Now))
	_, rest, _ := strings.Cut(issuer.Token("pod", nil), ".")
	for _, alg := range []string{"none", "None", "", "HS256", "HS384", "HS512"} {
		header := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"alg":%q}`, alg))
		_, err := v.Verify(t.Context(), header+"."+rest, audiences)
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "signed with RSA") {
			t.Errorf("%q: got %v", alg, err)
		}
	}
}

func TestACustomClaimCannotReplaceARegisteredOne(t *testing.T) {
	issuer := oidctest.New(t)
	v := must(New(Config{Issuer: issuer.URL, Keys: issuer.Keys()}, time.Now))
	for _, c := range []claims{
		{"aud": nil, "AUD": oidctest.Audience},
		{"exp": nil, "Exp": time.Now().Unix() + 600},
		{"iss": "other", "i\u017fs": issuer.URL}, // a long s
	} {
		if _, err := v.Verify(t.Context(), issuer.Token("pod", c), audiences); !errors.Is(err, ErrInvalid) {
			t.Errorf("%v: got %v", c, err)
		}
	}
}

func TestClaimsMatchExactly(t *testing.T) {
	issuer := oidctest.New(t)
	raw := issuer.Token("pod", claims{"groups": []string{"ml", "ops"}, "verified": true, "id": 9007199254740993,
		"kubernetes.io": claims{"pod": claims{"name": "p"}}, "scope": "openid s3", "scp": "a b", "team": "former admins"})
	token := must(must(New(Config{Issuer: issuer.URL, Keys: issuer.Keys()}, time.Now)).Verify(t.Context(), raw, audiences))
	for text, want := range map[string]bool{"groups=ops": true, "verified=true": true, "id=9007199254740993": true,
		"kubernetes.io.pod.name=p": true, "groups=m": false, "groups=*": false, "Groups=ml": false, "absent=<nil>": false,
		"scope=s3": true, "scope=openid s3": true, "scope=s": false, "scp=a": true, "team=admins": false} {
		if name, value, _ := strings.Cut(text, "="); slices.Contains(token.Values(name), value) != want {
			t.Errorf("%s: want %t", text, want)
		}
	}
}

// provider serves discovery and a key set. Its clock stands still.
type provider struct {
	Config
	now     time.Time
	keys    atomic.Value // a string; "" answers 503
	fetches atomic.Int32
	fail    atomic.Int32 // so many of the next requests answer 503
}

func startProvider(t *testing.T) *provider {
	p, mux := &provider{now: time.Now()}, http.NewServeMux()
	const discovery = "/.well-known/openid-configuration"
	mux.HandleFunc(discovery, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"issuer": "https://%[1]s", "jwks_uri": "https://%[1]s/keys"}`, r.Host)
	})
	mux.HandleFunc("/plain"+discovery, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"issuer": "https://%[1]s/plain", "jwks_uri": "http://%[1]s/keys"}`, r.Host)
	})
	mux.HandleFunc("/redirect", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "http://"+r.Host+"/keys", http.StatusFound)
	})
	mux.HandleFunc("/forbidden", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		p.fetches.Add(1)
		if p.keys.Load() == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, p.keys.Load())
	})
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.fail.Add(-1) >= 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	p.Issuer, p.CA = server.URL, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	return p
}

func TestKeysAreFetchedRarelyAndOutlastAnOutage(t *testing.T) {
	p := startProvider(t)
	old := oidctest.New(t)
	next := oidctest.New(t)
	v := must(New(p.Config, func() time.Time { return p.now }))
	for _, step := range []struct {
		name    string
		after   time.Duration
		serves  string
		signer  *oidctest.Issuer
		want    error
		fetches int32
	}{
		{"down from the start", 0, "", old, ErrUnreachable, 2},
		{"too soon", firstRetry - 1, old.Keys(), old, ErrUnreachable, 0},
		{"still down", 1, "", old, ErrUnreachable, 2},
		{"too soon again", 2*firstRetry - 1, old.Keys(), old, ErrUnreachable, 0},
		{"up", 1, old.Keys(), old, nil, 1},
		{"cached", fetchInterval, old.Keys(), old, nil, 0},
		{"unknown key", 0, old.Keys(), next, ErrInvalid, 1},
		{"rotated, too soon", fetchInterval - 1, next.Keys(), next, ErrInvalid, 0},
		{"rotated", 1, next.Keys(), next, nil, 1},
		{"down", keysMaxAge, "", next, nil, 2},
		{"unknown key while down", 0, "", old, ErrUnreachable, 0},
		{"garbled", firstRetry, "{}", next, nil, 1},
		{"back", fetchInterval, next.Keys(), next, nil, 1},
		{"withdrawn", keysMaxAge, old.Keys(), next, ErrInvalid, 1},
		{"all withdrawn", keysMaxAge, `{"keys": []}`, old, ErrUnreachable, 1},
	} {
		p.now = p.now.Add(step.after)
		p.keys.Store(step.serves)
		token := step.signer.Token("pod", claims{"iss": p.Issuer})
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				if _, err := v.Verify(t.Context(), token, audiences); !errors.Is(err, step.want) {
					t.Errorf("%s: got %v, want %v", step.name, err, step.want)
				}
			})
		}
		callers.Wait()
		if n := p.fetches.Swap(0); n != step.fetches {
			t.Errorf("%s: %d fetches, want %d", step.name, n, step.fetches)
		}
	}
}

func TestOneFailedFetchFailsNoToken(t *testing.T) {
	p, issuer := startProvider(t), oidctest.New(t)
	p.keys.Store(issuer.Keys())
	p.fail.Store(1)
	if _, err := must(New(p.Config, time.Now)).Verify(t.Context(), issuer.Token("pod", claims{"iss": p.Issuer}), audiences); err != nil {
		t.Error(err)
	}
}

func TestOnlyARecentOutageExcusesWaitingForAFetch(t *testing.T) {
	p, issuer := startProvider(t), oidctest.New(t)
	v, token := must(New(p.Config, func() time.Time { return p.now })), issuer.Token("pod", claims{"iss": p.Issuer})
	for _, serves := range []string{issuer.Keys(), ""} {
		p.now = p.now.Add(keysMaxAge)
		p.keys.Store(serves)
		must(v.Verify(t.Context(), token, audiences))
	}
	v.remote.fetching <- struct{}{} // another request's fetch
	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := v.Verify(impatient, token, audiences); err != nil {
		t.Errorf("during the outage: %v", err)
	}
	p.now = p.now.Add(keysMaxAge)
	if _, err := v.Verify(impatient, token, audiences); !errors.Is(err, context.Canceled) {
		t.Errorf("long after the outage, a key that may have been withdrawn gave %v", err)
	}
}

func TestACallerThatHangsUpDoesNotSpoilTheFetch(t *testing.T) {
	p := startProvider(t)
	p.keys.Store(oidctest.New(t).Keys())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	v := must(New(p.Config, func() time.Time { // called just before the fetch
		cancel()
		return p.now
	}))
	if err := v.Check(ctx); err != nil {
		t.Error(err)
	}
}

func TestMistakesInAProviderNameTheirFix(t *testing.T) {
	p, keys := startProvider(t), oidctest.New(t).Keys()
	p.keys.Store(keys + strings.Repeat(" ", maxDocument))
	for cfg, want := range map[Config]string{
		{Keys: keys}:                        "needs an issuer",
		{Issuer: "i", Keys: keys, CA: p.CA}: "leave out",
		{Issuer: "i", Keys: "hidden"}:       "kubectl",
		{Issuer: "i", Keys: `{"keys": [{"kty": "oct", "k": "hidden"}]}`}:            "only public",
		{Issuer: "i", Keys: strings.Replace(keys, `"x"`, `"d":"hidden","x"`, 1)}:    "only public",
		{Issuer: "i", Keys: strings.Replace(keys, `"x"`, `"use":"enc","x"`, 1)}:     "no signing key",
		{Issuer: "i", Keys: `{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}`}: "no signing key",
		{Issuer: strings.Replace(p.Issuer, "https", "http", 1)}:                     "only from an https",
		{Issuer: p.Issuer + "/plain", CA: p.CA}:                                     "only from an https",
		{Issuer: "i", KeysURL: p.Issuer + "/redirect", CA: p.CA}:                    "only from an https",
		{Issuer: "i", KeysURL: p.Issuer + "/forbidden", CA: p.CA}:                   "issuer-discovery",
		{Issuer: p.Issuer}:                 "provider's CA",
		{Issuer: p.Issuer, CA: "hidden"}:   "PEM",
		{Issuer: p.Issuer + "/", CA: p.CA}: "calls itself",
		p.Config:                           "larger than",
	} {
		v, err := New(cfg, time.Now)
		if err == nil {
			err = v.Check(t.Context())
		}
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "hidden") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzKeysAndTokens(f *testing.F) {
	issuer := oidctest.New(f)
	f.Add(issuer.Keys(), issuer.Token("pod", claims{"a": claims{"b": "c"}}), "a.b")
	f.Fuzz(func(t *testing.T, keys, raw, claim string) {
		compact, _, err := CompactKeys(keys)
		if err != nil {
			return
		}
		token, err := must(New(Config{Issuer: issuer.URL, Keys: compact}, time.Now)).Verify(t.Context(), raw, audiences)
		if (err == nil && (token.Subject != "pod" || slices.Contains(token.Values(claim), "absent"))) ||
			(err != nil && !errors.Is(err, ErrInvalid) && !errors.Is(err, ErrExpired)) {
			t.Fatalf("%+v, %v", token, err)
		}
	})
}
