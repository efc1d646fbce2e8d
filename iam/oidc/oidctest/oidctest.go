// Package oidctest issues OpenID Connect tokens for tests.
package oidctest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"maps"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// Audience is the default audience of tokens.
const Audience = "objstore"

// Issuer has one signing key. It serves nothing: give its Keys to the provider.
type Issuer struct {
	URL string // the iss claim

	t   testing.TB
	key jose.JSONWebKey
}

// New returns an issuer with a new key.
func New(t testing.TB) *Issuer {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	i := &Issuer{URL: "urn:objstore:test-issuer", t: t, key: jose.JSONWebKey{Key: key, KeyID: rand.Text()}}
	i.check(err)
	return i
}

// Keys returns the JSON Web Key Set.
func (i *Issuer) Keys() string {
	set, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{i.key.Public()}})
	i.check(err)
	return string(set)
}

// Token returns a token that lasts an hour. claims adds or replaces claims, and nil removes one.
func (i *Issuer) Token(subject string, claims map[string]any) string {
	all := map[string]any{"iss": i.URL, "sub": subject, "aud": Audience, "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(all, claims)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: i.key}, nil)
	i.check(err)
	token, err := jwt.Signed(signer).Claims(all).Serialize()
	i.check(err)
	return token
}

func (i *Issuer) check(err error) {
	if err != nil {
		i.t.Helper()
		i.t.Fatal(err)
	}
}
