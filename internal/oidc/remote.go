package oidc

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	fetchInterval = 30 * time.Second // at least, between two fetches
	keysMaxAge    = 5 * time.Minute  // so that a key which the provider withdraws stops working
	fetchTimeout  = 5 * time.Second
	maxDocument   = 256 << 10 // bytes
	maxRedirects  = 3
)

// remoteKeys caches a provider's key set. A token that no key verifies may have a new key, but
// anyone can send one, and go-oidc's cache would fetch the set for each.
//
// Invariant: fetches are fetchInterval apart, and one that fails leaves the keys as they were.
type remoteKeys struct {
	cfg      Config
	now      func() time.Time
	client   *http.Client
	fetching chan struct{} // full during a fetch
	last     atomic.Pointer[fetched]
}

// fetched is the state after a fetch. It is immutable.
type fetched struct {
	at   time.Time
	err  error
	keys keySet // of the last fetch that succeeded
}

func newRemoteKeys(cfg Config, now func() time.Time) (*remoteKeys, error) {
	if err := checkURL(cmp.Or(cfg.KeysURL, cfg.Issuer)); err != nil {
		return nil, err
	}
	var roots *x509.CertPool
	if cfg.CA != "" {
		roots = x509.NewCertPool()
		if strings.Contains(cfg.CA, "PRIVATE KEY") || !roots.AppendCertsFromPEM([]byte(cfg.CA)) {
			return nil, errors.New("the CA must be certificates in PEM form, without a private key")
		}
	}
	r := &remoteKeys{cfg: cfg, now: now, fetching: make(chan struct{}, 1), client: &http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{RootCAs: roots}, TLSHandshakeTimeout: fetchTimeout,
			MaxResponseHeaderBytes: maxDocument},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			if len(via) > maxRedirects {
				return fmt.Errorf("more than %d redirects", maxRedirects)
			}
			return checkURL(next.URL.String())
		}}}
	r.last.Store(new(fetched))
	return r, nil
}

// checkURL requires TLS, because whoever can replace the keys can assume every role.
func checkURL(text string) error {
	if u, err := url.Parse(text); err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil {
		return errors.New("keys are fetched only from an https:// URL without a password: use one, or give the key set itself")
	}
	return nil
}

func (r *remoteKeys) verify(ctx context.Context, signed *jose.JSONWebSignature) ([]byte, error) {
	state := r.last.Load()
	payload, err := state.keys.verify(signed)
	recent := r.now().Sub(state.at) < keysMaxAge
	// While the provider is down, only the request that tries it again waits for it.
	if err == nil && recent && (state.err == nil || len(r.fetching) > 0) {
		return payload, nil
	}
	next := r.refresh(ctx)
	if next != state {
		payload, err = next.keys.verify(signed)
	}
	if err != nil && next.err != nil { // the provider may have a new key
		return nil, next.err
	}
	return payload, err
}

// refresh fetches the keys, unless that was tried within fetchInterval.
func (r *remoteKeys) refresh(ctx context.Context) *fetched {
	select {
	case r.fetching <- struct{}{}:
		defer func() { <-r.fetching }()
	case <-ctx.Done():
		return &fetched{err: fmt.Errorf("%w: %w", ErrUnreachable, ctx.Err())}
	}
	last := r.last.Load()
	if r.now().Sub(last.at) < fetchInterval {
		return last
	}
	// A caller that hangs up must not spoil the interval's one fetch.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchTimeout)
	defer cancel()
	keys, err := r.fetch(ctx)
	if err != nil {
		if !errors.Is(err, errNoKeys) { // that is an answer: every key was withdrawn
			keys = last.keys
		}
		err = fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	next := &fetched{at: r.now(), err: err, keys: keys}
	r.last.Store(next)
	return next
}

func (r *remoteKeys) fetch(ctx context.Context) (_ keySet, err error) {
	location := r.cfg.KeysURL
	if location == "" {
		if location, err = r.discover(ctx); err != nil {
			return nil, err
		}
	}
	document, err := r.get(ctx, location)
	if err != nil {
		return nil, err
	}
	return parseKeySet(document)
}

// discover returns the key set's URL (OpenID Connect Discovery, section 4). go-oidc would read an
// answer of any size, and quote it in its error.
func (r *remoteKeys) discover(ctx context.Context) (string, error) {
	location := strings.TrimSuffix(r.cfg.Issuer, "/") + "/.well-known/openid-configuration"
	document, err := r.get(ctx, location)
	if err != nil {
		return "", err
	}
	var found struct {
		Issuer  string `json:"issuer"`
		KeysURL string `json:"jwks_uri"`
	}
	if json.Unmarshal(document, &found) != nil || found.KeysURL == "" {
		return "", fmt.Errorf("%s is not an OpenID configuration", location)
	}
	if found.Issuer != r.cfg.Issuer {
		return "", fmt.Errorf("the provider calls itself %.200q: use exactly that as the issuer", found.Issuer)
	}
	return found.KeysURL, checkURL(found.KeysURL)
}

func (r *remoteKeys) get(ctx context.Context, location string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, location, nil)
	if err != nil {
		return nil, err
	}
	resp, err := r.client.Do(req)
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return nil, fmt.Errorf("%w; give the provider's CA", err)
	} else if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusUnauthorized, http.StatusForbidden:
		return nil, fmt.Errorf("%.200q answered %d; give the key set itself, or in Kubernetes bind the cluster role "+
			"system:service-account-issuer-discovery to the group system:unauthenticated", location, resp.StatusCode)
	default:
		return nil, fmt.Errorf("%.200q answered %d", location, resp.StatusCode)
	}
	document, err := io.ReadAll(io.LimitReader(resp.Body, maxDocument+1))
	if len(document) > maxDocument {
		return nil, fmt.Errorf("%.200q is larger than %d KiB", location, maxDocument>>10)
	}
	return document, err
}
