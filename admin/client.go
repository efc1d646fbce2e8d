package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

const (
	maxAnswer     = 64 << 20 // bytes; an object of 10,000 parts on 12 shards each is about 30 MB of JSON
	maxErrorBytes = 64 << 10 // of the refusal of a stream
	clientTimeout = 40 * time.Second
)

// Service is the service name that admin requests are signed for.
const Service = "s3"

// Client asks the admin API of a cluster: the endpoints in turn, until one answers. Safe for concurrent use.
type Client struct {
	endpoints []string
	signer    *sigv4.Signer
	http      *http.Client
	token     string // of temporary credentials
}

// NewClient returns a client for endpoints of the form [http[s]://]HOST:PORT.
func NewClient(endpoints []string, accessKey, secretKey, region string) (*Client, error) {
	var p []error
	endpoints = slices.Clone(endpoints)
	for i, e := range endpoints {
		var err error
		if endpoints[i], err = parse.Endpoint("9001")(e); err != nil {
			p = append(p, fmt.Errorf("endpoint: %w", err))
		}
		endpoints[i] = parse.WithoutUser(endpoints[i]) // the signature takes its header
	}
	if len(endpoints) == 0 {
		p = append(p, errors.New("endpoint: none given"))
	}
	if accessKey == "" || secretKey == "" {
		p = append(p, errors.New("credentials: none given (AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or --dir)"))
	}
	if err := errors.Join(p...); err != nil {
		return nil, oerr.E("admin.client", oerr.InvalidArgument, err)
	}
	return &Client{endpoints, sigv4.New(accessKey, secretKey, region, Service), newHTTPClient(nil), ""}, nil
}

// WithSessionToken returns a client that also sends the session token of temporary credentials. An empty token is none.
func (c *Client) WithSessionToken(token string) *Client {
	return &Client{c.endpoints, c.signer, c.http, token}
}

// WithTLS returns a client that verifies HTTPS endpoints as config says. It replaces the transport of NewTransportClient.
func (c *Client) WithTLS(config *tls.Config) *Client {
	return &Client{c.endpoints, c.signer, newHTTPClient(config), c.token}
}

func newHTTPClient(config *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: config,
		TLSHandshakeTimeout: 5 * time.Second, ResponseHeaderTimeout: clientTimeout}}
}

// Info returns the cluster as the first node that answers sees it.
func (c *Client) Info(ctx context.Context) (Info, error) {
	var v Info
	return v, c.call(ctx, "GET", "/v1/info", "", &v)
}

// Object returns the report of the current version of bucket/key.
func (c *Client) Object(ctx context.Context, bucket, key string) (ObjectReport, error) {
	var v ObjectReport
	return v, c.call(ctx, "GET", "/v1/object", "bucket="+sigv4.EscapeQuery(bucket)+"&key="+sigv4.EscapeQuery(key), &v)
}

// Token makes a one-time join token; ttl 0 takes the server's setting. With replaces, a member's name, it is for the node that
// takes its place.
func (c *Client) Token(ctx context.Context, ttl time.Duration, replaces string) (Token, error) {
	var query []string // names in order: they are signed so
	if replaces != "" {
		query = append(query, "replaces="+sigv4.EscapeQuery(replaces))
	}
	if ttl > 0 {
		query = append(query, "ttl="+sigv4.EscapeQuery(ttl.String()))
	}
	var v Token
	return v, c.call(ctx, "POST", "/v1/token", strings.Join(query, "&"), &v)
}

// Speed measures the shard transport between two nodes, one way.
func (c *Client) Speed(ctx context.Context, r SpeedRequest) (SpeedResult, error) {
	query := fmt.Sprintf("duration=%s&from=%d&op=%s&size=%d&to=%d&transport=%s", sigv4.EscapeQuery(r.Duration.String()), r.From,
		sigv4.EscapeQuery(r.Op), r.Size, r.To, sigv4.EscapeQuery(r.Transport)) // names in order: they are signed so
	var v SpeedResult
	return v, c.call(ctx, "POST", "/v1/speedtest/net", query, &v)
}

// Settings returns the effective settings of the first node that answers.
func (c *Client) Settings(ctx context.Context) ([]config.Row, error) {
	var v []config.Row
	return v, c.call(ctx, "GET", "/v1/config", "", &v)
}

// call asks one endpoint after another. Only what another node could answer better goes on to the next: no
// connection, and Unavailable in its forms.
func (c *Client) call(ctx context.Context, method, path, query string, out any) error {
	return c.each(ctx, func(endpoint string) error { return c.one(ctx, endpoint, method, path, query, nil, out) })
}

// change is call for a request that must not take effect twice. It goes on to the next endpoint only if the last one
// certainly changed nothing.
func (c *Client) change(ctx context.Context, method, path, query string, body []byte, out any) error {
	var unknown error
	err := c.each(ctx, func(endpoint string) error {
		sent, err := c.oneTraced(ctx, endpoint, method, path, query, body, out)
		if err == nil || !sent || statusOf(oerr.KindOf(err)) != http.StatusServiceUnavailable {
			return err
		}
		if kind := oerr.KindOf(err); !errors.As(err, new(transportError)) && (kind == oerr.Unavailable || kind == oerr.Busy) {
			return err
		}
		unknown = oerr.Errorf("admin.client", oerr.OutcomeUnknown, "%s; the change may have taken effect, so check before you repeat it", oerr.Message(err))
		return nil
	})
	return cmp.Or(unknown, err)
}

// oneTraced is one, and also reports whether the request may have reached the node.
func (c *Client) oneTraced(ctx context.Context, endpoint, method, path, query string, body []byte, out any) (bool, error) {
	var sent atomic.Bool
	trace := &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }}
	err := c.one(httptrace.WithClientTrace(ctx, trace), endpoint, method, path, query, body, out)
	return sent.Load(), err
}

// transportError is a failure to get a node's complete answer.
type transportError struct{ error }

func (e transportError) Unwrap() error { return e.error }

func (c *Client) each(ctx context.Context, try func(endpoint string) error) error {
	var last, said error // said: what a node answered, which tells more than that another is down
	for _, e := range c.endpoints {
		err := try(e)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return oerr.Wrap("admin.client", errors.Join(ctx.Err(), cmp.Or(said, last)))
		case statusOf(oerr.KindOf(err)) != http.StatusServiceUnavailable:
			return err
		}
		last = err
		if answered := (*url.Error)(nil); !errors.As(err, &answered) {
			said = err
		}
	}
	return cmp.Or(said, last)
}

// send signs and sends a request. The caller closes the response's body.
func (c *Client) send(ctx context.Context, endpoint, method, path, query string, body []byte) (*http.Response, error) {
	target := endpoint + path
	if query != "" {
		target += "?" + query
	}
	r, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return nil, oerr.E("admin.client", oerr.InvalidArgument, err)
	}
	signed := sigv4.Request{Method: method, Host: r.URL.Host, Path: path, Query: query, Hash: fmt.Sprintf("%x", sha256.Sum256(body))}
	if c.token != "" {
		signed.Extra = []sigv4.Header{{Name: "x-amz-security-token", Value: c.token}}
		r.Header.Set("X-Amz-Security-Token", c.token)
	}
	date, auth := c.signer.Sign(time.Now(), signed)
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set("X-Amz-Content-Sha256", signed.Hash)
	r.Header.Set("Authorization", auth)
	resp, err := c.http.Do(r)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		failed.URL = endpoint + path // a query can have thousands of characters, such as a backup's public key
	}
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		err = fmt.Errorf("%w; this port has no TLS, so use http://%s", err, r.URL.Host)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		err = fmt.Errorf("%w; for a private CA, set SSL_CERT_FILE to its certificate", err)
	case errors.As(err, new(x509.HostnameError)):
		err = fmt.Errorf("%w; pass --endpoint with a name that the certificate lists", err)
	}
	if err != nil {
		return nil, oerr.E("admin.client", oerr.Unavailable, transportError{err})
	}
	return resp, nil
}

func (c *Client) one(ctx context.Context, endpoint, method, path, query string, body []byte, out any) error {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()
	resp, err := c.send(ctx, endpoint, method, path, query, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	target := endpoint + path
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	if err != nil {
		return oerr.E("admin.client", oerr.Unavailable, transportError{fmt.Errorf("%s: %w", target, err)})
	}
	if len(b) > maxAnswer {
		return oerr.Errorf("admin.client", oerr.Internal, "%s: an answer of more than %d bytes", target, maxAnswer)
	}
	if resp.StatusCode != http.StatusOK {
		return answerError(endpoint, resp.StatusCode, b)
	}
	if err := json.Unmarshal(b, out); err != nil {
		return oerr.Errorf("admin.client", oerr.Internal, "%s: the answer is no JSON of the expected form: %w", target, err)
	}
	return nil
}

// answerError makes an error of the kind that the server named; something that is no objstore gives Internal.
func answerError(endpoint string, status int, body []byte) error {
	var e Error
	if bytes.HasPrefix(body, []byte("Client sent an HTTP request to an HTTPS server")) { // net/http's reply
		return oerr.Errorf("admin.client", oerr.InvalidArgument, "%s requires TLS; start the endpoint with https://", endpoint)
	}
	if bytes.Contains(body, []byte("<Error><Code>")) {
		return oerr.Errorf("admin.client", oerr.InvalidArgument, "%s answers as an S3 port; use the admin port (9001 unless the server has --admin)", endpoint)
	}
	if json.Unmarshal(body, &e) != nil || e.Kind == "" {
		return oerr.Errorf("admin.client", oerr.Internal, "%s: status %d: %.200q", endpoint, status, body)
	}
	return e.asError(endpoint)
}

func (e *Error) asError(endpoint string) error {
	for k := oerr.Internal; k <= oerr.Conflict; k++ {
		if k.String() == e.Kind {
			return oerr.Errorf("admin.client", k, "%s: %s", endpoint, e.Message)
		}
	}
	return oerr.Errorf("admin.client", oerr.Internal, "%s: %s: %s", endpoint, e.Kind, e.Message)
}
