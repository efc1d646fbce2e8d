package oidc

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/oauth2"
)

const redeemTimeout = 10 * time.Second

// SignIn is one browser's run of the authorization code flow (OpenID Connect Core, section 3.1)
// with PKCE (RFC 7636).
//
// Anyone can start a sign-in, so a table of pending ones could be filled by strangers. Instead the
// browser keeps one random Seed, and the state, the nonce and the code verifier are hashes of it.
// The provider and the URLs see only those hashes, and none of them reveals another.
//
// Invariant: only the holder of Seed can complete the sign-in.
type SignIn struct {
	ClientID     string
	ClientSecret string // "" for a public client
	RedirectURL  string
	Scopes       []string // besides openid
	Seed         string
}

// State returns the parameter "state" with which the browser must return.
func (s *SignIn) State() string { return s.derive("state") }

func (s *SignIn) derive(purpose string) string {
	sum := sha256.Sum256([]byte(purpose + " " + s.Seed))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// Refusal is a provider's error response (RFC 6749, sections 4.1.2.1 and 5.2).
type Refusal struct{ Code, Description string }

func (r *Refusal) Error() string {
	if r.Description == "" {
		return fmt.Sprintf("%.60q", r.Code)
	}
	return fmt.Sprintf("%.300q (%.60q)", r.Description, r.Code)
}

// AuthURL returns the provider's page to which the browser must go. With askAgain, the provider
// asks for an account even if it remembers one.
func (v *Verifier) AuthURL(ctx context.Context, s *SignIn, askAgain bool) (string, error) {
	cfg, err := v.oauthConfig(ctx, s)
	if err != nil {
		return "", err
	}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(s.derive("verifier")), oauth2.SetAuthURLParam("nonce", s.derive("nonce"))}
	if askAgain {
		options = append(options, oauth2.SetAuthURLParam("prompt", "login"))
	}
	return cfg.AuthCodeURL(s.State(), options...), nil
}

// Redeem exchanges a code for an ID token, and verifies that it was issued for this sign-in. The
// caller must have checked the state. If the provider refuses, the error is a *Refusal.
func (v *Verifier) Redeem(ctx context.Context, s *SignIn, code string) (idToken string, _ error) {
	cfg, err := v.oauthConfig(ctx, s)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, oauth2.HTTPClient, v.fetcher.client), redeemTimeout)
	defer cancel()
	answer, err := cfg.Exchange(ctx, code, oauth2.VerifierOption(s.derive("verifier")))
	switch refused, answered := errors.AsType[*oauth2.RetrieveError](err); {
	case answered && refused.ErrorCode == "": // its text would quote the whole body
		return "", fmt.Errorf("%.200q answered %d", cfg.Endpoint.TokenURL, refused.Response.StatusCode)
	case answered && s.ClientSecret != "":
		return "", &Refusal{refused.ErrorCode, strings.ReplaceAll(refused.ErrorDescription, s.ClientSecret, "[secret]")}
	case answered:
		return "", &Refusal{refused.ErrorCode, refused.ErrorDescription}
	case err != nil:
		return "", err
	}
	if idToken, _ = answer.Extra("id_token").(string); idToken == "" {
		return "", invalid("the provider sent no ID token; allow the scope openid for the client")
	}
	token, err := v.Verify(ctx, idToken, []string{s.ClientID})
	if err != nil {
		return "", err
	}
	if party, named := token.claims["azp"]; named && party != any(s.ClientID) {
		return "", invalid("it was issued to another client")
	}
	if token.claims["nonce"] != any(s.derive("nonce")) {
		return "", invalid("it belongs to another sign-in")
	}
	return idToken, nil
}

func (v *Verifier) oauthConfig(ctx context.Context, s *SignIn) (*oauth2.Config, error) {
	state := v.endpoints.last.Load()
	if state.value == nil || v.now().Sub(state.at) >= keysMaxAge {
		state = v.endpoints.refresh(ctx)
	}
	found := state.value
	if found == nil {
		return nil, state.err
	}
	// x/oauth2 could try both styles, but it would then report the error of the wrong one.
	style := oauth2.AuthStyleInHeader
	if s.ClientSecret == "" ||
		(slices.Contains(found.AuthMethods, "client_secret_post") && !slices.Contains(found.AuthMethods, "client_secret_basic")) {
		style = oauth2.AuthStyleInParams
	}
	others := slices.DeleteFunc(slices.Clone(s.Scopes), func(scope string) bool { return scope == "openid" })
	return &oauth2.Config{ClientID: s.ClientID, ClientSecret: s.ClientSecret, RedirectURL: s.RedirectURL,
		Scopes:   append([]string{"openid"}, others...),
		Endpoint: oauth2.Endpoint{AuthURL: found.AuthURL, TokenURL: found.TokenURL, AuthStyle: style}}, nil
}

func (f *fetcher) discoverEndpoints(ctx context.Context) (*discovery, error) {
	if !isHTTPS(f.issuer) {
		return nil, errors.New("a browser can sign in only if the provider's issuer is an https:// URL")
	}
	found, err := f.discover(ctx)
	if err == nil && (!isHTTPS(found.AuthURL) || !isHTTPS(found.TokenURL)) {
		return nil, errors.New("the provider offers no sign-in for browsers: it needs an https:// authorization_endpoint and token_endpoint")
	}
	return found, err
}
