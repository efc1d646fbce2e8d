package oidc

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"objstore/iam/oidc/oidctest"
)

func TestAFlawInAFieldThatVerifyingDoesNotNeedCostsNoKey(t *testing.T) {
	private := must(rsa.GenerateKey(rand.Reader, minRSABits))
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: private}, nil))
	token := must(jwt.Signed(signer).Claims(claims{"iss": "i", "sub": "pod", "aud": oidctest.Audience, "exp": time.Now().Unix() + 3600}).Serialize())
	n := base64.RawURLEncoding.EncodeToString(private.N.Bytes())
	for _, rest := range []string{`"`, `==", "kid": null`, `", "x5t": "` + base64.URLEncoding.EncodeToString(make([]byte, 20)) + `"`,
		`", "x5t#S256": "short"`, `", "x5c": ["no certificate"]`, `", "x5u": 7`, `", "d": null, "k": "", "crv": null, "x": null`} {
		compact, warnings, err := CompactKeys(`{"keys": [{"kty": "RSA", "e": "AQAB", "n": "` + n + rest + `}]}`)
		if err == nil {
			_, err = must(New(Config{Issuer: "i", Keys: compact}, time.Now)).Verify(t.Context(), token, audiences)
		}
		if err != nil || len(warnings) > 0 || strings.Contains(compact, `"x5t"`) {
			t.Errorf("%s: %v, %q", rest, err, warnings)
		}
	}
}

func TestASkippedKeyIsExplained(t *testing.T) {
	member := func(i *oidctest.Issuer) string {
		return strings.TrimSuffix(strings.TrimPrefix(i.Keys(), `{"keys":[`), "]}")
	}
	p := startProvider(t)
	good := oidctest.New(t)
	other := oidctest.New(t)
	for reason, change := range map[string][2]string{
		`"use"`:          {`"x"`, `"use":"enc","x"`},
		`"alg"`:          {`"x"`, `"alg":"ECDH-ES","x"`},
		"not a complete": {`"P-256"`, `"secp256k1"`},
		"17 bits":        {`"EC"`, `"RSA","n":"AQAB","e":"AQAB"`},
	} {
		bad := strings.Replace(member(other), change[0], change[1], 1)
		if _, _, err := CompactKeys(`{"keys": [` + bad + `]}`); !errors.Is(err, errNoKeys) || !strings.Contains(err.Error(), reason) {
			t.Errorf("alone: got %v, want %s", err, reason)
		}
		p.keys.Store(`{"keys": [` + member(good) + "," + bad + `]}`)
		v := must(New(p.Config, time.Now))
		must(v.Verify(t.Context(), good.Token("pod", claims{"iss": p.Issuer}), audiences))
		_, err := v.Verify(t.Context(), other.Token("pod", claims{"iss": p.Issuer}), audiences)
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), reason) {
			t.Errorf("its token: got %v, want %s", err, reason)
		}
		if w := v.Warnings(); len(w) != 1 || !strings.HasPrefix(w[0], `key 2 ("`) || !strings.Contains(w[0], reason) {
			t.Errorf("beside another key: got %q, want %s", w, reason)
		}
	}
}

func TestAnOutageSaysHowOldTheTrustedKeysAre(t *testing.T) {
	p, keys := startProvider(t), oidctest.New(t).Keys()
	v := must(New(p.Config, func() time.Time { return p.now }))
	fetch := func(serves string) *Outage {
		p.now = p.now.Add(time.Hour)
		p.keys.Store(serves)
		_ = v.Check(t.Context()) // Outage has the result
		return v.Outage()
	}
	if o := fetch(""); o == nil || !o.KeysFrom.IsZero() {
		t.Errorf("down from the start: %v", o)
	}
	if o := fetch(keys); o != nil {
		t.Errorf("up: %v", o)
	}
	good := p.now
	for range 2 {
		if o := fetch(""); o == nil || !o.KeysFrom.Equal(good) || !strings.Contains(fmt.Sprint(o), "503") {
			t.Errorf("down: %v", o)
		}
	}
	if o := fetch(`{"keys": []}`); o == nil || !o.KeysFrom.IsZero() {
		t.Errorf("all withdrawn: %v", o)
	}
}
