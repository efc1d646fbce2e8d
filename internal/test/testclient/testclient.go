// Package testclient sends the signed requests that tests write by hand, to the S3 or the admin
// port. It retries nothing, and leaves the response's status to the caller. It also reads a
// node's metrics (metrics.go).
//
// It signs with the product's sigv4. Tests of the verifier use an independent signer instead, such
// as s3/auth/authtest.
package testclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"objstore/internal/edge/sigv4"
)

// HashHeader states the hash of a request's body.
const HashHeader = "X-Amz-Content-Sha256"

// Client signs with one key, by Signature Version 4. It is safe for concurrent use.
type Client struct {
	AccessKey string // "" leaves requests anonymous
	SecretKey string
	Region    string       // default: us-east-1
	Service   string       // default: s3, which the admin port uses too
	HTTP      *http.Client // default: http.DefaultClient
}

// Response is a response whose body has been read.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// ETag returns the ETag without its quotes.
func (r Response) ETag() string { return strings.Trim(r.Header.Get("Etag"), `"`) }

// Do is NewRequest followed by Send.
func (c Client) Do(ctx context.Context, method, url string, body []byte, headers ...string) (Response, error) {
	r, err := c.NewRequest(ctx, method, url, body, headers...)
	if err != nil {
		return Response{}, err
	}
	return c.Send(r)
}

// NewRequest returns a signed request. headers lists names and values. The signature covers the
// body, unless they include HashHeader.
func (c Client) NewRequest(ctx context.Context, method, url string, body []byte, headers ...string) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	hash := r.Header.Get(HashHeader)
	if hash == "" {
		hash = fmt.Sprintf("%x", sha256.Sum256(body))
	}
	c.Sign(r, hash)
	return r, nil
}

// Sign signs r with the given hash of its body, and replaces any earlier signature. It covers the
// headers that r has now, so a header that is set afterwards stays unsigned. It rewrites the query
// in its canonical form.
func (c Client) Sign(r *http.Request, hash string) {
	if c.AccessKey == "" {
		return
	}
	query := r.URL.Query()
	for _, values := range query {
		slices.Sort(values)
	}
	r.URL.RawQuery = strings.ReplaceAll(query.Encode(), "+", "%20")
	signed := sigv4.Request{Method: r.Method, Host: r.Host, Path: sigv4.Escape(cmp.Or(r.URL.Path, "/")),
		Query: r.URL.RawQuery, Hash: hash}
	for name, values := range r.Header {
		switch name {
		case "Authorization", "X-Amz-Date", HashHeader: // set below
		case "Accept-Encoding", "User-Agent": // a proxy may change them
		default:
			value := strings.Join(strings.Fields(strings.Join(values, ",")), " ")
			signed.Extra = append(signed.Extra, sigv4.Header{Name: strings.ToLower(name), Value: value})
		}
	}
	signer := sigv4.New(c.AccessKey, c.SecretKey, cmp.Or(c.Region, "us-east-1"), cmp.Or(c.Service, "s3"))
	date, authorization := signer.Sign(time.Now(), signed)
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set(HashHeader, hash)
	r.Header.Set("Authorization", authorization)
}

// Send sends r as it is, and reads the response. If the body breaks off, it returns what arrived
// together with the error.
func (c Client) Send(r *http.Request) (Response, error) {
	resp, err := cmp.Or(c.HTTP, http.DefaultClient).Do(r)
	if err != nil {
		return Response{}, err
	}
	defer func() { _ = resp.Body.Close() }() // ReadAll reports any failure
	body, err := io.ReadAll(resp.Body)
	return Response{resp.StatusCode, resp.Header, body}, err
}
