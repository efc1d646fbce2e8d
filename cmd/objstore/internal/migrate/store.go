package migrate

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/x509"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/internal/retry"
	"objstore/internal/sigv4"
)

const (
	maxAttempts = 8 // with 25 s of pauses, which outlast an election

	// unreadableCode is MinIO's retryable answer for a damaged object. minio-go repeats each read ten times.
	unreadableCode     = "SlowDownRead"
	unreadableAttempts = 2
	firstPause         = 200 * time.Millisecond
)

// Each error of a store wraps one of these.
var (
	errSource      = errors.New("source")
	errDestination = errors.New("destination")
)

// Endpoint says how to reach a store.
type Endpoint struct {
	URL     string
	Region  string         // if empty, the store is asked
	RootCAs *x509.CertPool // nil for the system's
	sigv4.Credentials
	Fetch func(context.Context) (sigv4.Credentials, error) // replaces Credentials; may be nil

	Anonymous bool // send no credentials
}

// store is the source or the destination. Both are read with minio-go. Writes use send, because
// minio-go would repeat one whose outcome is unknown, and alters the headers that it is given.
type store struct {
	name      error // errSource or errDestination
	url       *url.URL
	client    *minio.Core
	transport *transport
	identity  *sigv4.Source
}

func openStore(ctx context.Context, name error, e Endpoint, readOnly bool) (*store, error) {
	u, err := url.Parse(e.URL)
	if err != nil {
		return nil, err
	}
	s, secure := &store{name: name, url: u}, u.Scheme == "https"
	if s.transport, err = newTransport(secure, readOnly, stallTimeout); err != nil {
		return nil, err
	}
	if secure && e.RootCAs != nil {
		s.transport.TLSClientConfig.RootCAs = e.RootCAs
	}
	if s.transport.anonymous = e.Anonymous; e.Anonymous {
		// minio-go builds the URL of a subresource only by signing it. The transport removes the signature.
		e.Credentials = sigv4.Credentials{AccessKey: "anonymous", SecretKey: "anonymous"}
	}
	s.identity = sigv4.NewSource(cmp.Or(e.Region, "us-east-1"), e.Credentials, e.Fetch)
	s.client, err = minio.NewCore(u.Host, &minio.Options{Secure: secure, Region: e.Region,
		Transport: s.transport, Creds: credentials.New(provider{ctx, s.identity})})
	return s, s.wrap(err)
}

func (s *store) close() {
	s.identity.Close()
	s.transport.CloseIdleConnections()
}

// provider gives minio-go the current credentials of a source, which caches and renews them.
type provider struct {
	ctx    context.Context
	source *sigv4.Source
}

func (p provider) IsExpired() bool                      { return true }
func (p provider) Retrieve() (credentials.Value, error) { return p.RetrieveWithCredContext(nil) }

func (p provider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	id, err := p.source.Current(p.ctx)
	if err != nil {
		return credentials.Value{}, err
	}
	return credentials.Value{AccessKeyID: id.AccessKey, SecretAccessKey: id.SecretKey,
		SessionToken: id.SessionToken, SignerType: credentials.SignatureV4}, nil
}

// wrap names the store in an error, and drops the URL, which may hold a signature.
func (s *store) wrap(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		err = permanentf("%w; set SSL_CERT_FILE to the certificate of its CA", err)
	}
	return fmt.Errorf("%w: %w", s.name, err)
}

// address names a bucket, a key or one of its versions.
type address struct{ bucket, key, version string }

// query returns the parameters that select a subresource, which may be empty.
func (a address) query(subresource string) url.Values {
	q := url.Values{}
	if subresource != "" {
		q.Set(subresource, "")
	}
	if a.version != "" {
		q.Set("versionId", a.version)
	}
	return q
}

// get opens an object, or a range of it.
func (s *store) get(ctx context.Context, a address, h http.Header) (io.ReadCloser, http.Header, error) {
	if strings.TrimSpace(a.key) == "" { // valid in S3, but not for GetObject
		return s.presigned(ctx, http.MethodGet, a, a.query(""), h)
	}
	opts := minio.GetObjectOptions{VersionID: a.version}
	for name := range h {
		opts.Set(name, h.Get(name))
	}
	body, _, header, err := s.client.GetObject(ctx, a.bucket, a.key, opts)
	if strings.Contains(response(err).Message, "stored using a form of Server Side Encryption") { // S3 has no code for it
		err = errCustomerKey
	}
	return body, header, s.wrap(err)
}

// head returns the headers of an object or, unless part is 0, of a part.
func (s *store) head(ctx context.Context, a address, part int) (http.Header, error) {
	if strings.TrimSpace(a.key) == "" {
		_, header, err := s.presigned(ctx, http.MethodHead, a, a.query(""),
			http.Header{"X-Amz-Checksum-Mode": {"ENABLED"}})
		return header, err
	}
	info, err := s.client.StatObject(ctx, a.bucket, a.key,
		minio.StatObjectOptions{VersionID: a.version, PartNumber: part, Checksum: part == 0})
	if part == 0 && response(err).StatusCode == http.StatusBadRequest { // only a GET's answer says why
		body, _, cause := s.get(ctx, a, nil)
		if cause != nil {
			return nil, cause
		}
		body.Close()
	}
	return info.Headers, s.wrap(err)
}

// document returns a subresource as the store wrote it: minio-go's types would drop the elements
// that they do not know. It returns nil only if the store says that there is none.
func (s *store) document(ctx context.Context, a address, subresource string) (doc []byte, err error) {
	err = withRetries(ctx, func() error {
		body, _, err := s.presigned(ctx, http.MethodGet, a, a.query(subresource), nil)
		if err != nil {
			return err
		}
		doc, err = readDocument(body)
		return s.wrap(err)
	})
	switch response(err).Code {
	case "NotImplemented", "NoSuchTagSet", "NoSuchTagSetError", "NoSuchBucketPolicy",
		"NoSuchCORSConfiguration", "NoSuchLifecycleConfiguration", "NoSuchWebsiteConfiguration",
		"NoSuchObjectLockConfiguration", "ObjectLockConfigurationNotFoundError",
		"NoSuchPublicAccessBlockConfiguration", "ReplicationConfigurationNotFoundError",
		"ServerSideEncryptionConfigurationNotFoundError":
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", subresource, err)
	}
	return doc, nil
}

// decode reads an XML subresource into v, which stays unchanged if there is none.
func (s *store) decode(ctx context.Context, a address, subresource string, v any) error {
	doc, err := s.document(ctx, a, subresource)
	if len(doc) == 0 {
		return err
	}
	return s.wrap(xml.Unmarshal(doc, v))
}

// presigned makes a request for which minio-go has no call. It still finds the host and region.
func (s *store) presigned(ctx context.Context, method string, a address, q url.Values, h http.Header,
) (io.ReadCloser, http.Header, error) {
	u, err := s.client.PresignHeader(ctx, method, a.bucket, a.key, 15*time.Minute, q, h)
	if err != nil {
		return nil, nil, s.wrap(err)
	}
	r, err := http.NewRequestWithContext(ctx, method, u.String(), nil)
	if err != nil {
		return nil, nil, s.wrap(err)
	}
	if h != nil {
		r.Header = h
	}
	return s.roundTrip(r)
}

func (s *store) roundTrip(r *http.Request) (io.ReadCloser, http.Header, error) {
	resp, err := s.transport.RoundTrip(r)
	if err != nil {
		return nil, nil, s.wrap(err)
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		return resp.Body, resp.Header, nil
	}
	refusal := minio.ErrorResponse{Message: resp.Status}
	if doc, err := readDocument(resp.Body); err == nil {
		_ = xml.Unmarshal(doc, &refusal) // without XML, the status is the message
	}
	refusal.StatusCode = resp.StatusCode
	return nil, nil, s.wrap(refusal)
}

// request is a call that is sent exactly once.
type request struct {
	method string
	to     address
	query  url.Values
	header http.Header
	body   io.Reader
	size   int64
}

// withDocument gives the request a body and its MD5.
func (q request) withDocument(doc []byte) request {
	if q.header == nil {
		q.header = http.Header{}
	}
	sum := md5.Sum(doc)
	q.header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	q.body, q.size = bytes.NewReader(doc), int64(len(doc))
	return q
}

func (s *store) send(ctx context.Context, q request) ([]byte, http.Header, error) {
	body, header, err := s.stream(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	doc, err := readDocument(body)
	return doc, header, s.wrap(err)
}

// stream is send for an answer of any size.
func (s *store) stream(ctx context.Context, q request) (io.ReadCloser, http.Header, error) {
	id, err := s.identity.Current(ctx)
	if err != nil {
		return nil, nil, s.wrap(err)
	}
	signed := sigv4.Request{Method: q.method, Host: s.url.Host, Path: "/" + q.to.bucket,
		Query: sigv4.CanonicalQuery(q.query), Hash: sigv4.UnsignedPayload}
	if q.to.key != "" {
		signed.Path += "/" + sigv4.Escape(q.to.key)
	}
	if q.size == 0 {
		q.body, signed.Hash = nil, sigv4.EmptyPayload
	}
	r, err := http.NewRequestWithContext(ctx, q.method, s.url.String()+signed.Path, q.body)
	if err != nil {
		return nil, nil, s.wrap(err)
	}
	r.URL.RawQuery, r.ContentLength = signed.Query, q.size
	if q.header != nil {
		r.Header = q.header.Clone()
	}
	if id.SessionToken != "" {
		r.Header.Set(sigv4.TokenHeader, id.SessionToken)
	}
	for name, values := range r.Header {
		words := strings.FieldsFunc(values[0], func(c rune) bool { return c == ' ' || c == '\t' })
		signed.Extra = append(signed.Extra,
			sigv4.Header{Name: strings.ToLower(name), Value: strings.Join(words, " ")})
	}
	date, authorization := id.Sign(time.Now(), signed)
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set("X-Amz-Content-Sha256", signed.Hash)
	r.Header.Set("Authorization", authorization)
	return s.roundTrip(r)
}

// setDocument replaces a subresource, or deletes it if doc is nil. Both can be repeated safely.
func (s *store) setDocument(ctx context.Context, a address, subresource string, doc []byte) error {
	q := request{method: http.MethodPut, to: a, query: a.query(subresource)}
	if doc == nil {
		q.method = http.MethodDelete
	}
	if subresource == "retention" {
		q.header = http.Header{bypassHeader: {"true"}}
	}
	return withRetries(ctx, func() error {
		_, _, err := s.send(ctx, q.withDocument(doc))
		return err
	})
}

// response returns the S3 error in err, or zero.
func response(err error) minio.ErrorResponse {
	e, _ := errors.AsType[minio.ErrorResponse](err)
	return e
}

// permanentError is a failure that another attempt would repeat.
type permanentError struct{ error }

func permanentf(format string, args ...any) error {
	return permanentError{fmt.Errorf(format, args...)}
}

// outageError is a failure that outlasted all attempts. Outer retry loops do not multiply them.
type outageError struct{ error }

func transient(err error) bool {
	if err == nil || errors.As(err, new(permanentError)) || errors.As(err, new(outageError)) {
		return false
	}
	switch r := response(err); r.StatusCode {
	case 0, http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusBadGateway,
		http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	default:
		return r.Code == "RequestTimeout" || r.Code == "IncompleteBody"
	}
}

func withRetries(ctx context.Context, try func() error) error {
	for attempt := 1; ; attempt++ {
		switch err := try(); {
		case !transient(err):
			return err
		case attempt == maxAttempts, attempt >= unreadableAttempts && response(err).Code == unreadableCode:
			return outageError{err}
		case !retry.Pause(ctx, firstPause<<(attempt-1)):
			return context.Cause(ctx)
		}
	}
}
