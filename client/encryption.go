package client

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

const (
	sseHeader         = "x-amz-server-side-encryption"
	customerKeyHeader = sseHeader + "-customer-key"
	customerKeyBytes  = 32
	maxRedirects      = 10 // as in net/http
)

// Encryption says how the store encrypts new objects. nil leaves that to the bucket's default.
// New and WithEncryption report invalid arguments of SSEKMS and SSEC.
type Encryption struct {
	name     string
	managed  []sigv4.Header        // of SSE-S3 and SSE-KMS
	customer func() []sigv4.Header // of SSE-C; a closure, which no formatter can look into
	err      error
}

// SSES3 encrypts under the cluster's default master key.
func SSES3() *Encryption {
	return &Encryption{name: "SSE-S3", managed: []sigv4.Header{{Name: sseHeader, Value: "AES256"}}}
}

// SSEKMS encrypts under a master key, given by name or ARN; "" is the default one. The encryption
// context may be nil. ETags are then not MD5s.
func SSEKMS(key string, context map[string]string) *Encryption {
	e := &Encryption{name: "SSE-KMS", managed: []sigv4.Header{{Name: sseHeader, Value: "aws:kms"}}}
	if key = strings.TrimSpace(key); key != "" {
		e.managed = append(e.managed, sigv4.Header{Name: sseHeader + "-aws-kms-key-id", Value: key})
	}
	if len(context) > 0 {
		text, _ := json.Marshal(context) // strings always encode
		e.managed = append(e.managed,
			sigv4.Header{Name: sseHeader + "-context", Value: base64.StdEncoding.EncodeToString(text)})
	}
	if strings.ContainsFunc(key, func(c rune) bool { return c <= ' ' || c > '~' }) {
		e.err = fmt.Errorf("KMS key %q, expected a name or ARN in ASCII without spaces", key)
	}
	return e
}

// SSEC encrypts under a copy of the caller's 32-byte key, which the store does not keep. It needs
// HTTPS, and ETags are not MD5s. Get and Head then read only objects with this key; a batch also
// reads those without a customer key.
func SSEC(key []byte) *Encryption {
	sum := md5.Sum(key)
	headers := []sigv4.Header{
		{Name: sseHeader + "-customer-algorithm", Value: "AES256"},
		{Name: customerKeyHeader, Value: base64.StdEncoding.EncodeToString(key)},
		{Name: customerKeyHeader + "-md5", Value: base64.StdEncoding.EncodeToString(sum[:])},
	}
	e := &Encryption{name: "SSE-C", customer: func() []sigv4.Header { return headers }}
	if len(key) != customerKeyBytes {
		e.err = fmt.Errorf("the customer key has %d bytes, expected %d; decode hexadecimal or base64 first",
			len(key), customerKeyBytes)
	}
	return e
}

// String names the mode, and never a key.
func (e *Encryption) String() string {
	if e == nil {
		return "bucket default"
	}
	return e.name
}

// WithEncryption is this client, with its connections, adapter and buffers, but with e in place of
// Config.Encryption. It is cheap enough for each call, and is not closed.
func (c *Client) WithEncryption(e *Encryption) (*Client, error) {
	if err := e.validate(c.nodes.endpoints); err != nil {
		return nil, oerr.E("client.WithEncryption", oerr.InvalidArgument, err)
	}
	view := *c
	view.cfg.Encryption = e
	return &view, nil
}

func (e *Encryption) validate(endpoints []*url.URL) error {
	if e == nil {
		return nil
	}
	if e.name == "" {
		return errors.New("the Encryption is empty; make it with SSES3, SSEKMS or SSEC")
	}
	for _, u := range endpoints {
		if e.customer != nil && u.Scheme != "https" {
			return fmt.Errorf("SSE-C would send the key unencrypted to %s; use https:// endpoints", u.Host)
		}
	}
	return e.err
}

// creating adds the headers of a request that starts a new object.
func (e *Encryption) creating(q call) call {
	if e != nil {
		q.headers = append(slices.Clip(q.headers), e.managed...)
	}
	return e.accessing(q)
}

// accessing adds the headers of a request for an existing object or upload. S3 refuses those of
// SSE-S3 and SSE-KMS there.
func (e *Encryption) accessing(q call) call {
	if e != nil && e.customer != nil {
		q.headers = append(slices.Clip(q.headers), e.customer()...)
	}
	return q
}

// checkRedirect keeps a customer key at its endpoint. net/http would pass the header on to any
// host, and over plain HTTP.
func checkRedirect(next *http.Request, via []*http.Request) error {
	if via[0].Header.Get(customerKeyHeader) != "" {
		return http.ErrUseLastResponse
	}
	if via[0].Header.Get(tokenHeader) != "" && next.URL.Host != via[0].URL.Host {
		return http.ErrUseLastResponse // the token would open the buffer to that host
	}
	if len(via) >= maxRedirects {
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	}
	return nil
}

// customerKeyHint explains the refusal of a HEAD, which has no message, if SSE-C may be the cause.
func customerKeyHint(r *http.Response) string {
	switch {
	case r.StatusCode != http.StatusBadRequest && r.StatusCode != http.StatusForbidden:
	case r.Request.Header.Get(customerKeyHeader) != "":
		return "; check that the object was stored with this customer key"
	case r.Header.Get(sseHeader+"-customer-algorithm") != "":
		return "; the object needs its customer key (SSE-C)"
	}
	return ""
}

// redact removes a secret, which may be empty, from a message that quotes the request.
func redact(message, secret string) string {
	if secret == "" {
		return message
	}
	return strings.ReplaceAll(message, secret, "[redacted]")
}
