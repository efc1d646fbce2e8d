// Package oidc verifies the tokens of an OpenID Connect provider. It knows nothing of roles and
// users, and never fetches a URL that a token names. A Verifier is safe for concurrent use.
//
//	verify.go  the checks of a token, and its claims
//	claims.go  unverified claims, and claims as text for a log
//	keys.go    key sets
//	remote.go  the key set of a provider that publishes it
//	fetch.go   requests to a provider, and the limit on their rate
//	code.go    a browser's sign-in: the authorization code flow
package oidc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

// Limits in bytes.
const (
	MaxToken   = 20_000 // as in AWS
	MaxSubject = 255    // OpenID Connect Core, section 2
)

// Every error of Verify wraps one of these. None quotes a part of an unverified token.
var (
	ErrInvalid     = errors.New("the web identity token is not valid")
	ErrExpired     = errors.New("the web identity token has expired")
	ErrUnreachable = errors.New("cannot fetch the provider's keys")
)

// algorithms are all asymmetric. With HMAC, whoever knows the public key could sign.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512,
	jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// Config says who issues tokens, and where its keys are.
type Config struct {
	Issuer  string
	Keys    string // a JSON Web Key Set; if set, nothing is fetched
	KeysURL string // if empty, it is discovered from Issuer
	CA      string // PEM; if empty, the system's roots
}

// Verifier verifies one provider's tokens.
type Verifier struct {
	cfg       Config
	now       func() time.Time
	fixed     keySet
	remote    *remoteKeys // nil if the keys are fixed
	fetcher   *fetcher
	endpoints *cache[*discovery] // fetched only for a browser's sign-in
}

// New checks cfg. It sends no request.
func New(cfg Config, now func() time.Time) (v *Verifier, err error) {
	v = &Verifier{cfg: cfg, now: now}
	switch {
	case cfg.Issuer == "":
		err = errors.New("a provider needs an issuer: the iss claim of its tokens")
	case cfg.Keys == "":
		err = checkURL(cmp.Or(cfg.KeysURL, cfg.Issuer))
	case cfg.KeysURL != "" || cfg.CA != "":
		err = errors.New("a provider with a key set fetches nothing: leave out the URL and the CA")
	default:
		v.fixed, err = parseKeySet([]byte(cfg.Keys))
	}
	if err != nil {
		return nil, err
	}
	if v.fetcher, err = newFetcher(cfg); err != nil {
		return nil, err
	}
	if cfg.Keys == "" {
		v.remote = newRemoteKeys(v.fetcher, cfg.KeysURL, now)
	}
	v.endpoints = newCache(now, v.fetcher.discoverEndpoints)
	return v, nil
}

// Config returns the argument of New.
func (v *Verifier) Config() Config { return v.cfg }

// Check reports whether the provider's keys can be fetched, if they need to be.
func (v *Verifier) Check(ctx context.Context) error {
	if v.remote == nil {
		return nil
	}
	return unreachable(v.remote.refresh(ctx).err)
}

// Warnings has a line for each fetched key that is skipped.
func (v *Verifier) Warnings() []string {
	if v.remote == nil {
		return nil
	}
	return v.remote.last.Load().value.warnings()
}

// Token is a verified token.
type Token struct {
	Issuer, Subject string
	Audience        string // the one that was accepted
	claims          map[string]any
}

// Verify checks a token's signature, issuer and lifetime, and that it is for one of the audiences.
func (v *Verifier) Verify(ctx context.Context, raw string, audiences []string) (*Token, error) {
	if len(raw) > MaxToken {
		return nil, invalid("it has more than %d bytes", MaxToken)
	}
	signed, err := jose.ParseSignedCompact(raw, algorithms)
	if err != nil {
		return nil, invalid("it must be a JWT that is signed with RSA, ECDSA or Ed25519")
	}
	var payload []byte
	if v.remote != nil {
		payload, err = v.remote.verify(ctx, signed)
	} else {
		payload, err = v.fixed.verify(signed)
	}
	if err != nil {
		return nil, err
	}
	// go-oidc takes only one audience, so that check follows below.
	id, err := gooidc.NewVerifier(v.cfg.Issuer, verified(payload), &gooidc.Config{
		SupportedSigningAlgs: []string{signed.Signatures[0].Header.Algorithm},
		SkipClientIDCheck:    true, Now: v.now}).Verify(ctx, raw)
	if expired, ok := errors.AsType[*gooidc.TokenExpiredError](err); ok {
		if expired.Expiry.IsZero() {
			return nil, invalid("it has no expiry")
		}
		return nil, fmt.Errorf("%w: it was valid until %s, and the node's time is %s", ErrExpired,
			expired.Expiry.UTC().Format(time.RFC3339), v.now().UTC().Format(time.RFC3339))
	}
	if err != nil {
		return nil, invalid("%.400s", err)
	}
	i := slices.IndexFunc(id.Audience, func(a string) bool { return slices.Contains(audiences, a) })
	if i < 0 {
		return nil, invalid("its audience is %.200s, but the provider accepts %.200s",
			fmt.Sprintf("%q", id.Audience), fmt.Sprintf("%q", audiences))
	}
	t := &Token{Issuer: id.Issuer, Audience: id.Audience[i]}
	d := json.NewDecoder(bytes.NewReader(payload))
	d.UseNumber()
	if d.Decode(&t.claims) != nil {
		return nil, invalid("its claims are not a JSON object")
	}
	if err := checkSpelling(t.claims); err != nil {
		return nil, err
	}
	// id.Subject may come from a claim "Sub", because encoding/json ignores case.
	if t.Subject, _ = t.claims["sub"].(string); t.Subject == "" || len(t.Subject) > MaxSubject {
		return nil, invalid("it needs a subject of 1 to %d bytes", MaxSubject)
	}
	return t, nil
}

// checkSpelling refuses a custom claim such as "Aud". go-oidc decodes with encoding/json, which
// ignores case, so it may have checked that claim in place of the registered one.
func checkSpelling(claims map[string]any) error {
	for name := range claims {
		for _, registered := range []string{"iss", "aud", "exp", "nbf"} {
			if name != registered && strings.EqualFold(name, registered) {
				return invalid("its claim %q differs from %q only in case", name, registered)
			}
		}
	}
	return nil
}

// verified gives go-oidc a payload whose signature has been checked. It would turn a key set's
// errors into text, and an unreachable provider would then look like a bad token.
type verified []byte

func (p verified) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// Values returns the texts that a claim offers to a role: its value, or the items of its list. A
// dot in the name may lead into an object, as the second one of kubernetes.io.namespace does. An
// unverified address offers nothing.
func (t *Token) Values(name string) (values []string) {
	if t.unverified(name) {
		return nil
	}
	claim := lookup(t.claims, name)
	items, isList := claim.([]any)
	if !isList {
		items = []any{claim}
	}
	for _, item := range items {
		switch item.(type) {
		case string, bool, json.Number:
			values = append(values, fmt.Sprint(item))
		}
	}
	if text, ok := claim.(string); ok && IsScope(name) && strings.Contains(text, " ") {
		values = append(values, strings.Split(text, " ")...)
	}
	return values
}

// IsScope reports whether a claim is a list of words in one text (RFC 8693, section 4.2; scp is
// Microsoft's name). No other claim is split: the group "former admins" is not the group "admins".
func IsScope(claim string) bool { return claim == "scope" || claim == "scp" }

// Name returns what a person would call the token's subject. It is not unique, and the subject may
// have chosen it.
func (t *Token) Name() string {
	for _, claim := range []string{"email", "preferred_username", "name"} {
		if name, _ := t.claims[claim].(string); name != "" && !t.unverified(claim) {
			return fmt.Sprintf("%.100s", name)
		}
	}
	return t.Subject
}

func lookup(object map[string]any, name string) any {
	if claim, ok := object[name]; ok {
		return claim
	}
	for i := len(name) - 1; i > 0; i-- {
		if name[i] != '.' {
			continue
		}
		if inner, ok := object[name[:i]].(map[string]any); ok {
			return lookup(inner, name[i+1:])
		}
	}
	return nil
}
