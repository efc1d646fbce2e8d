package copier

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/internal/base/retry"
	"objstore/internal/edge/sigv4"
)

const (
	defaultRegion = "us-east-1"
	versionHeader = "X-Amz-Version-Id"

	MaxAttempts = 8 // with 25 s of pauses, which outlast an election

	// unreadableCode is MinIO's retryable answer for a damaged object. minio-go repeats each read ten times.
	unreadableCode     = "SlowDownRead"
	unreadableAttempts = 2
	firstPause         = 200 * time.Millisecond
	maxPause           = 15 * time.Second
)

// Each error of a store wraps one of these.
var (
	ErrSource      = errors.New("source")
	ErrDestination = errors.New("destination")
)

// Endpoint says how to reach a store.
type Endpoint struct {
	URL     string
	Region  string         // if empty, the store is asked
	RootCAs *x509.CertPool // nil for the system's
	TLS     *tls.Config    // replaces RootCAs; may be nil
	sigv4.Credentials
	Fetch func(context.Context) (sigv4.Credentials, error) // replaces Credentials; may be nil

	Anonymous bool // send no credentials

	Transport http.RoundTripper // if set, carries the requests, and RootCAs is unused
}

// Store is the source or the destination. Both are read with minio-go. Writes use Send, because
// minio-go would repeat one whose outcome is unknown, and alters the headers that it is given.
type Store struct {
	name        error // ErrSource or ErrDestination
	URL         *url.URL
	Client      *minio.Core
	transport   *transport
	unsigned    *minio.Core     // spares an anonymous GetObject the signature; may be nil
	pool        *http.Transport // nil with an Endpoint.Transport
	identity    *sigv4.Source
	replicating bool        // the caller retries, and writes carry replicaHeader
	opaqueETags atomic.Bool // one of its multipart ETags has turned out to be no MD5
}

// OpenStore sends no request. name is ErrSource or ErrDestination.
func OpenStore(ctx context.Context, name error, e Endpoint, readOnly bool) (*Store, error) {
	s := &Store{name: name}
	return s, s.open(ctx, e, readOnly)
}

func (s *Store) open(ctx context.Context, e Endpoint, readOnly bool) (err error) {
	if s.URL, err = url.Parse(e.URL); err != nil {
		return err
	}
	secure := s.URL.Scheme == "https"
	stall := stallTimeout
	attempts := minio.MaxRetry
	if s.replicating {
		stall, attempts = replicationStallTimeout, 1
	}
	if e.Transport == nil {
		if s.pool, err = newPool(secure, stall); err != nil {
			return err
		}
		e.Transport = s.pool
		if secure && e.TLS != nil {
			s.pool.TLSClientConfig = e.TLS.Clone()
		} else if secure && e.RootCAs != nil {
			s.pool.TLSClientConfig.RootCAs = e.RootCAs
		}
	}
	s.transport = &transport{next: e.Transport, readOnly: readOnly, bounded: s.replicating && errors.Is(s.name, ErrDestination)}
	s.transport.anonymous = e.Anonymous
	if e.Anonymous {
		// minio-go builds the URL of a subresource only by signing it. The transport removes the signature.
		e.Credentials = sigv4.Credentials{AccessKey: "anonymous", SecretKey: "anonymous"}
	}
	s.identity = sigv4.NewSource(cmp.Or(e.Region, defaultRegion), e.Credentials, e.Fetch)
	newClient := func(creds *credentials.Credentials) (*minio.Core, error) {
		c, err := minio.NewCore(s.URL.Host, &minio.Options{Secure: secure, Region: e.Region, MaxRetries: attempts,
			Transport: s.transport, Creds: creds})
		if err == nil {
			c.SetS3EnableDualstack(strings.Contains(s.URL.Host, ".dualstack.")) // It would rename any host of Amazon so.
		}
		return c, err
	}
	if s.Client, err = newClient(credentials.New(provider{ctx, s.identity})); err == nil && e.Anonymous {
		s.unsigned, err = newClient(credentials.NewStaticV4("", "", ""))
	}
	return s.Wrap(err)
}

// Close closes the idle connections.
func (s *Store) Close() {
	s.identity.Close()
	if s.pool != nil {
		s.pool.CloseIdleConnections()
	}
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

// Wrap names the store in an error, and drops the URL, which may hold a signature.
func (s *Store) Wrap(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) && !s.replicating {
		err = Permanentf("%w; set SSL_CERT_FILE to the certificate of its CA", err)
	}
	return fmt.Errorf("%w: %w", s.name, err)
}

// Address names a bucket, a key or one of its versions.
type Address struct{ Bucket, Key, Version string }

// query returns the parameters that select a subresource, which may be empty.
func (a Address) query(subresource string) url.Values {
	q := url.Values{}
	if subresource != "" {
		q.Set(subresource, "")
	}
	if a.Version != "" {
		q.Set("versionId", a.Version)
	}
	return q
}

// get opens an object, or a range of it.
func (s *Store) get(ctx context.Context, a Address, h http.Header) (io.ReadCloser, http.Header, error) {
	if strings.TrimSpace(a.Key) == "" { // valid in S3, but not for GetObject
		return s.presigned(ctx, http.MethodGet, a, a.query(""), h)
	}
	opts := minio.GetObjectOptions{VersionID: a.Version}
	for name := range h {
		opts.Set(name, h.Get(name))
	}
	body, _, header, err := cmp.Or(s.unsigned, s.Client).GetObject(ctx, a.Bucket, a.Key, opts)
	if strings.Contains(Response(err).Message, "stored using a form of Server Side Encryption") { // S3 has no code for it
		err = ErrCustomerKey
	}
	return body, header, s.Wrap(err)
}

// Head returns the headers of an object or, unless part is 0, of a part.
func (s *Store) Head(ctx context.Context, a Address, part int) (http.Header, error) {
	if strings.TrimSpace(a.Key) == "" {
		_, header, err := s.presigned(ctx, http.MethodHead, a, a.query(""),
			http.Header{"X-Amz-Checksum-Mode": {"ENABLED"}})
		return header, err
	}
	info, err := s.Client.StatObject(ctx, a.Bucket, a.Key,
		minio.StatObjectOptions{VersionID: a.Version, PartNumber: part, Checksum: part == 0})
	if part == 0 && Response(err).StatusCode == http.StatusBadRequest { // only a GET's answer says why
		body, _, cause := s.get(ctx, a, nil)
		if cause != nil {
			return nil, cause
		}
		body.Close()
	}
	return info.Headers, s.Wrap(err)
}

// Document returns a subresource as the store wrote it: minio-go's types would drop the elements
// that they do not know. It returns nil only if the store says that there is none.
func (s *Store) Document(ctx context.Context, a Address, subresource string) (doc []byte, err error) {
	err = s.retry(ctx, func() error {
		body, _, err := s.presigned(ctx, http.MethodGet, a, a.query(subresource), nil)
		if err != nil {
			return err
		}
		if doc, err = readDocument(body); err == nil {
			err = s.transport.checkDocument(doc)
		}
		return s.Wrap(err)
	})
	switch Response(err).Code {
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

// Decode reads an XML subresource into v, which stays unchanged if there is none.
func (s *Store) Decode(ctx context.Context, a Address, subresource string, v any) error {
	doc, err := s.Document(ctx, a, subresource)
	if len(doc) == 0 {
		return err
	}
	return s.Wrap(xml.Unmarshal(doc, v))
}

// presigned makes a request for which minio-go has no call. It still finds the host and region.
func (s *Store) presigned(ctx context.Context, method string, a Address, q url.Values, h http.Header,
) (io.ReadCloser, http.Header, error) {
	u, err := s.Client.PresignHeader(ctx, method, a.Bucket, a.Key, 15*time.Minute, q, h)
	if err != nil {
		return nil, nil, s.Wrap(err)
	}
	r, err := http.NewRequestWithContext(ctx, method, u.String(), nil)
	if err != nil {
		return nil, nil, s.Wrap(err)
	}
	if h != nil {
		r.Header = h
	}
	return s.roundTrip(r)
}

func (s *Store) roundTrip(r *http.Request) (io.ReadCloser, http.Header, error) {
	resp, err := s.transport.RoundTrip(r)
	if err != nil {
		return nil, nil, s.Wrap(err)
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		return resp.Body, resp.Header, nil
	}
	refusal := minio.ErrorResponse{Message: resp.Status}
	if doc, err := readDocument(resp.Body); err == nil {
		_ = xml.Unmarshal(doc, &refusal) // without XML, the status is the message
	}
	refusal.StatusCode = resp.StatusCode
	return nil, nil, s.Wrap(refusal)
}

// Call is a request that is sent exactly once.
type Call struct {
	Method string
	To     Address
	Query  url.Values
	header http.Header
	body   io.Reader
	size   int64
}

// withDocument gives the request a body and its MD5.
func (q Call) withDocument(doc []byte) Call {
	if q.header == nil {
		q.header = http.Header{}
	}
	sum := md5.Sum(doc)
	q.header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	q.body, q.size = bytes.NewReader(doc), int64(len(doc))
	return q
}

// Send makes a call, and returns the body and the headers of its response.
func (s *Store) Send(ctx context.Context, q Call) ([]byte, http.Header, error) {
	body, header, err := s.Stream(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	doc, err := readDocument(body)
	if err == nil {
		err = errorIn(doc)
	}
	return doc, header, s.Wrap(err)
}

// Stream is Send for an answer of any size.
func (s *Store) Stream(ctx context.Context, q Call) (io.ReadCloser, http.Header, error) {
	id, err := s.identity.Current(ctx)
	if err != nil {
		return nil, nil, s.Wrap(err)
	}
	signed := sigv4.Request{Method: q.Method, Host: s.URL.Host, Path: "/" + q.To.Bucket,
		Query: sigv4.CanonicalQuery(q.Query), Hash: sigv4.UnsignedPayload}
	if q.To.Key != "" {
		signed.Path += "/" + sigv4.Escape(q.To.Key)
	}
	if q.size == 0 {
		q.body, signed.Hash = nil, sigv4.EmptyPayload
	}
	r, err := http.NewRequestWithContext(ctx, q.Method, s.URL.String()+signed.Path, q.body)
	if err != nil {
		return nil, nil, s.Wrap(err)
	}
	r.URL.RawQuery, r.ContentLength = signed.Query, q.size
	if q.header != nil {
		r.Header = q.header.Clone()
	}
	if s.replicating {
		r.Header.Set(replicaHeader, "true")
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

// SetDocument replaces a subresource, or deletes it if doc is nil. Both can be repeated safely.
func (s *Store) SetDocument(ctx context.Context, a Address, subresource string, doc []byte) error {
	q := Call{Method: http.MethodPut, To: a, Query: a.query(subresource), header: http.Header{}}
	if doc == nil {
		q.Method = http.MethodDelete
	}
	if subresource == "retention" {
		q.header.Set(bypassHeader, "true")
	}
	return s.retry(ctx, func() error {
		answer, _, err := s.Send(ctx, q.withDocument(doc))
		if err != nil {
			return err
		}
		return s.Wrap(s.transport.checkDocument(answer))
	})
}

// Response returns the S3 error in err, or zero.
func Response(err error) minio.ErrorResponse {
	e, _ := errors.AsType[minio.ErrorResponse](err)
	return e
}

// permanentError is a failure that another attempt would repeat.
type permanentError struct{ error }

// Permanentf returns an error that is not Transient.
func Permanentf(format string, args ...any) error {
	return permanentError{fmt.Errorf(format, args...)}
}

// OutageError is a failure that outlasted all attempts. Outer retry loops do not multiply them.
type OutageError struct{ Cause error }

func (e OutageError) Error() string { return e.Cause.Error() }

// Transient reports whether another attempt may succeed.
func Transient(err error) bool {
	if err == nil || errors.As(err, new(permanentError)) || errors.As(err, new(OutageError)) {
		return false
	}
	switch r := Response(err); r.StatusCode {
	case 0, http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusBadGateway,
		http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	default:
		return r.Code == "RequestTimeout" || r.Code == "IncompleteBody"
	}
}

func (s *Store) retry(ctx context.Context, try func() error) error {
	if s.replicating {
		return try()
	}
	return WithRetries(ctx, try)
}

// retryBriefly is retry, with a few attempts for replication too. It is for small steps that
// the caller cannot repeat.
func (s *Store) retryBriefly(ctx context.Context, try func() error) error {
	err := s.retry(ctx, try)
	pause := firstPause
	for n := 1; n < briefAttempts && Transient(err) && retry.Pause(ctx, pause); n++ {
		pause = retry.Next(pause, firstPause, maxPause)
		err = try()
	}
	return err
}

// WithRetries repeats try while its failure is transient, at most MaxAttempts times.
func WithRetries(ctx context.Context, try func() error) error {
	var pause time.Duration
	for attempt := 1; ; attempt++ {
		pause = retry.Next(pause, firstPause, maxPause) // without jitter: MaxAttempts relies on the sum
		switch err := try(); {
		case !Transient(err):
			return err
		case exhausted(attempt, err):
			return OutageError{err}
		case !retry.Pause(ctx, pause):
			return context.Cause(ctx)
		}
	}
}

// exhausted reports whether so many attempts, of which the last failed with err, are enough.
func exhausted(attempts int, err error) bool {
	return attempts >= MaxAttempts || (attempts >= unreadableAttempts && Response(err).Code == unreadableCode)
}

// Denied reports whether a store answered with status 403.
func Denied(err error) bool { return Response(err).StatusCode == http.StatusForbidden }

// SawMinIO reports whether any response so far came from MinIO.
func (s *Store) SawMinIO() bool { return s.transport.sawMinIO.Load() }
