package oidc

import (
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

	"objstore/internal/base/dnscache"
	"objstore/internal/base/retry"
)

const (
	fetchInterval  = 30 * time.Second // at least, from a successful fetch of a document to the next
	firstRetry     = time.Second      // after a failed one; it doubles up to fetchInterval
	fetchTimeout   = 5 * time.Second  // of one request, without the first lookup of its host name
	refreshTimeout = 25 * time.Second
	maxDocument    = 256 << 10 // bytes
	maxRedirects   = 3
)

// cache keeps a document of the provider. Anyone can send a request that needs the document, so a
// fetch for each request would let strangers flood the provider. But a node that has no value yet
// refuses all tokens until its next fetch, so the first pauses after a failure are short.
//
// Invariant: a pause follows each refresh, and one that fails leaves the value as it was.
type cache[T any] struct {
	now      func() time.Time
	fetch    func(context.Context) (T, error)
	fetching chan struct{} // full during a fetch
	last     atomic.Pointer[fetched[T]]
}

// fetched is the state after a fetch. It is immutable.
type fetched[T any] struct {
	at      time.Time
	pause   time.Duration // until the next refresh
	err     error
	value   T // of the last fetch that succeeded
	valueAt time.Time
}

func newCache[T any](now func() time.Time, fetch func(context.Context) (T, error)) *cache[T] {
	c := &cache[T]{now: now, fetch: fetch, fetching: make(chan struct{}, 1)}
	c.last.Store(new(fetched[T]))
	return c
}

// refresh fetches the document, unless the last pause has yet to end.
func (c *cache[T]) refresh(ctx context.Context) *fetched[T] {
	select {
	case c.fetching <- struct{}{}:
		defer func() { <-c.fetching }()
	case <-ctx.Done():
		return &fetched[T]{err: ctx.Err()}
	}
	last := c.last.Load()
	if c.now().Sub(last.at) < last.pause {
		return last
	}
	// A caller that hangs up must not spoil the interval's one fetch.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), refreshTimeout)
	defer cancel()
	value, err := c.fetch(ctx)
	now := c.now()
	next := &fetched[T]{at: now, pause: fetchInterval, err: err, value: value, valueAt: now}
	if err != nil && !errors.Is(err, errNoKeys) { // that is an answer: every key was withdrawn
		next.value, next.valueAt = last.value, last.valueAt
		next.pause = firstRetry
		if last.err != nil {
			next.pause = retry.Next(last.pause, firstRetry, fetchInterval)
		}
	}
	c.last.Store(next)
	return next
}

// fetcher sends requests to one provider.
type fetcher struct {
	issuer string
	client *http.Client
	names  *dnscache.Cache
}

func newFetcher(cfg Config) (*fetcher, error) {
	return newFetcherWithNames(cfg, dnscache.New(dnscache.ServicePatience))
}

func newFetcherWithNames(cfg Config, names *dnscache.Cache) (*fetcher, error) {
	var roots *x509.CertPool
	if cfg.CA != "" {
		roots = x509.NewCertPool()
		if strings.Contains(cfg.CA, "PRIVATE KEY") || !roots.AppendCertsFromPEM([]byte(cfg.CA)) {
			return nil, errors.New("the CA must be certificates in PEM form, without a private key")
		}
	}
	return &fetcher{issuer: cfg.Issuer, names: names, client: &http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, DialContext: names.DialFunc(0),
			TLSClientConfig: &tls.Config{RootCAs: roots}, TLSHandshakeTimeout: fetchTimeout,
			MaxResponseHeaderBytes: maxDocument},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			switch {
			case via[0].Method != http.MethodGet: // it would pass the client secret on
				return http.ErrUseLastResponse
			case len(via) > maxRedirects:
				return fmt.Errorf("more than %d redirects", maxRedirects)
			}
			return checkURL(next.URL.String())
		}}}, nil
}

// checkURL requires TLS, because whoever can replace the keys can assume every role.
func checkURL(text string) error {
	if !isHTTPS(text) {
		return errors.New("keys are fetched only from an https:// URL without a password: use one, or give the key set itself")
	}
	return nil
}

func isHTTPS(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Scheme == "https" && u.Hostname() != "" && u.User == nil
}

// discovery is what a provider says about itself (OpenID Connect Discovery, section 3).
type discovery struct {
	Issuer      string   `json:"issuer"`
	KeysURL     string   `json:"jwks_uri"`
	AuthURL     string   `json:"authorization_endpoint"`
	TokenURL    string   `json:"token_endpoint"`
	AuthMethods []string `json:"token_endpoint_auth_methods_supported"`
}

// discover does not use go-oidc, which would read an answer of any size, and quote it in its error.
func (f *fetcher) discover(ctx context.Context) (*discovery, error) {
	location := strings.TrimSuffix(f.issuer, "/") + "/.well-known/openid-configuration"
	document, err := f.get(ctx, location)
	if err != nil {
		return nil, err
	}
	found := new(discovery)
	// Fields that only a browser's sign-in needs must not keep the keys from being found.
	if err := json.Unmarshal(document, found); (err != nil && !errors.As(err, new(*json.UnmarshalTypeError))) || found.KeysURL == "" {
		return nil, fmt.Errorf("%s is not an OpenID configuration", location)
	}
	if found.Issuer != f.issuer {
		return nil, fmt.Errorf("the provider calls itself %.200q: use exactly that as the issuer", found.Issuer)
	}
	return found, nil
}

func (f *fetcher) get(ctx context.Context, location string) ([]byte, error) {
	return retry.OnceMore(ctx, func(error) bool { return true }, func() ([]byte, error) { return f.getOnce(ctx, location) })
}

func (f *fetcher) getOnce(ctx context.Context, location string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, location, nil)
	if err != nil {
		return nil, err
	}
	if proxy, _ := http.ProxyFromEnvironment(req); proxy != nil { // Do reports an invalid one
		err = f.names.Await(ctx, proxy.Hostname())
	} else {
		err = f.names.Await(ctx, req.URL.Hostname())
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	resp, err := f.client.Do(req.WithContext(ctx))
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
