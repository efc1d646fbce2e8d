package filecopy

import (
	"context"
	"crypto/x509"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"objstore/client"
	"objstore/internal/base/retry"
	"objstore/internal/edge/batchget"
)

const (
	retryFor       = time.Minute // covers an election, or the restart of the only node
	contactTimeout = time.Minute
	checksumMode   = "x-amz-checksum-mode"
)

var errUnavailable = errors.New("the store stayed unavailable for a minute")

// store is one bucket.
type store struct {
	bucket   string
	objstore bool
	date     string         // It is the Date header of the first answer.
	plain    *client.Client // has no adapter
	data     *client.Client
}

// connect asks by HTTP what the endpoint is, so that no adapter is opened for another store.
// A wrong endpoint, key or bucket thus fails at once, and not for each file.
func connect(ctx context.Context, p Paths, o Options) (_ *store, err error) {
	s := &store{bucket: p.bucket}
	cfg := o.Client
	cfg.HTTPOnly = true
	if s.plain, err = client.New(cfg); err != nil {
		return nil, err
	}
	header, err := s.contact(ctx)
	if err = explainContact(err, p); err == nil {
		s.date = header.Get("Date")
		s.objstore = header.Get("X-Objstore-Features") != "" || header.Get("Server") == "objstore"
		cfg.HTTPOnly, cfg.OnlyObjstore = o.Client.HTTPOnly || !s.objstore, true
		if s.objstore && o.Nodes != "" {
			cfg.Endpoint, cfg.ClusterURL = o.Nodes, cfg.Endpoint
		}
		s.data, err = client.New(cfg)
	}
	if err != nil {
		return nil, errors.Join(err, s.plain.Close())
	}
	return s, nil
}

// contact waits for a store that is busy, but not for an address at which nothing answers.
func (s *store) contact(ctx context.Context) (header http.Header, err error) {
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()
	_ = retrying(ctx, func() error { // err keeps the last answer
		header, _, err = s.plain.Do(ctx, http.MethodGet, s.bucket, "", url.Values{"location": {""}}, nil)
		if status(err) == 0 {
			return nil
		}
		return err
	})
	return header, err
}

// explainContact returns nil if a copy may work after this answer to the first request.
func explainContact(err error, p Paths) error {
	_, untrusted := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	case err == nil || code(err) == "AccessDenied" || status(err) == http.StatusNotImplemented:
		return nil
	case code(err) == "NoSuchBucket" && p.upload:
		return fmt.Errorf("there is no bucket %q; create it with aws s3 mb, or in the console", p.bucket)
	case code(err) == "NoSuchBucket":
		return fmt.Errorf("%w: there is no bucket %q", ErrNoSource, p.bucket)
	case status(err) == http.StatusServiceUnavailable: // The store has said what it lacks.
		return errors.New(describe(err))
	case errors.Is(err, client.ErrClusterMismatch):
		return errors.New(describe(err))
	case untrusted:
		return fmt.Errorf("%s; pass its CA with --ca-bundle", describe(err))
	}
	return fmt.Errorf("%s\ncheck the endpoint (--endpoint-url, AWS_ENDPOINT_URL or the profile) and the credentials", describe(err))
}

func (s *store) whyHTTP() string {
	if !s.objstore {
		return "the store is not objstore"
	}
	if err := s.data.NoRDMA(); err != nil {
		return describeAll(err)
	}
	return ""
}

func (s *store) close() {
	_ = s.data.Close() // no copy depends on it
	_ = s.plain.Close()
}

// status returns the HTTP status of an error, or 0 if it is no response.
func status(err error) int {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Status
	}
	return 0
}

func code(err error) string {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Code
	}
	return ""
}

func transient(err error) bool {
	if err == nil || client.IsInvalidArgument(err) || errors.Is(err, client.ErrNotRevoked) {
		return false
	}
	switch status(err) {
	case 0, http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusBadGateway,
		http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return code(err) == "RequestTimeout"
}

// retrying repeats a request while the client's own failover finds no node that serves it.
func retrying(ctx context.Context, request func() error) error {
	err := request()
	deadline := time.Now().Add(retryFor)
	for pause := time.Duration(0); transient(err); err = request() {
		if time.Now().After(deadline) {
			return fmt.Errorf("%w: %w", errUnavailable, err)
		}
		pause = retry.Next(pause, 100*time.Millisecond, 5*time.Second)
		if !retry.Pause(ctx, retry.Jitter(pause)) {
			return ctx.Err()
		}
	}
	return err
}

// object is what a listing, a batch or a HEAD has said of an object or a part.
type object struct {
	key, etag string
	size      int64
	modified  time.Time
	checksum  checksum

	header     http.Header // of a HEAD, or nil; with it, a missing checksum does not exist, and randomETag is known
	randomETag bool
}

// head looks up an object, or one of its parts if part is not 0. etag, if set, must be the object's.
func (s *store) head(ctx context.Context, key, etag string, part int) (object, error) {
	c, query := s.data.WithHeader(checksumMode, "ENABLED"), url.Values{}
	if etag != "" {
		c = c.WithHeader("if-match", `"`+etag+`"`)
	}
	if part > 0 {
		query.Set("partNumber", strconv.Itoa(part))
	}
	var h http.Header
	err := retrying(ctx, func() (err error) {
		h, _, err = c.Do(ctx, http.MethodHead, s.bucket, key, query, nil)
		return err
	})
	if err != nil {
		return object{}, err
	}
	o := object{key: key, etag: strings.Trim(h.Get("ETag"), `"`), header: h}
	if o.size, err = strconv.ParseInt(h.Get("Content-Length"), 10, 64); err != nil || o.size < 0 || o.etag == "" {
		return object{}, errors.New("the response to HEAD lacks the size or the ETag")
	}
	o.modified, _ = http.ParseTime(h.Get("Last-Modified")) // without it, the file gets the current time
	o.randomETag = strings.HasPrefix(h.Get("X-Amz-Server-Side-Encryption"), "aws:kms")
	if part > 0 || h.Get("X-Amz-Checksum-Type") != "COMPOSITE" {
		o.checksum = checksumIn(h)
	}
	return o, nil
}

// headBatch looks keys up with one request. It returns nil if each needs its own.
func (s *store) headBatch(ctx context.Context, keys []string) []client.BatchResult {
	if !s.objstore {
		return nil
	}
	results, _ := s.data.WithHeader(checksumMode, "ENABLED").WithHeader(batchget.GainHeader, "true").HeadBatch(ctx, s.bucket, keys)
	return results
}

func objectOf(key string, r client.BatchResult) object {
	return object{key: key, etag: r.ETag, size: r.Size, checksum: parseChecksum(r.Checksum)}
}

// call sends a request without object data, and returns the answer's body.
func (s *store) call(ctx context.Context, c *client.Client, method, key string, query url.Values, body []byte) (document []byte, err error) {
	err = retrying(ctx, func() (err error) {
		_, document, err = c.Do(ctx, method, s.bucket, key, query, body)
		return err
	})
	return document, err
}

// list returns a page of objects, and the token of the next page or "".
func (s *store) list(ctx context.Context, prefix, token string) (page []object, next string, err error) {
	query := url.Values{"list-type": {"2"}, "encoding-type": {"url"}, "prefix": {prefix}}
	if token != "" {
		query.Set("continuation-token", token)
	}
	document, err := s.call(ctx, s.data, http.MethodGet, "", query, nil)
	if err != nil {
		return nil, "", err
	}
	return parseListing(document, prefix, token)
}

// eachPage lists a prefix, from the page with this token or else the first. visit gets the token of
// the next page, or "".
func (s *store) eachPage(ctx context.Context, prefix, token string, visit func(page []object, next string) error) error {
	for {
		page, next, err := s.list(ctx, prefix, token)
		if err != nil {
			return fmt.Errorf("list %q: %s", "s3://"+s.bucket+"/"+prefix, describe(err))
		}
		if err := visit(page, next); err != nil || next == "" {
			return err
		}
		token = next
	}
}

func parseListing(document []byte, prefix, token string) (page []object, next string, err error) {
	var listing struct {
		XMLName                             xml.Name `xml:"ListBucketResult"`
		EncodingType, NextContinuationToken string
		IsTruncated                         bool
		Contents                            []struct {
			Key, ETag    string
			Size         int64
			LastModified time.Time
		}
	}
	if err := xml.Unmarshal(document, &listing); err != nil {
		return nil, "", err
	}
	for _, c := range listing.Contents {
		key := c.Key
		if listing.EncodingType == "url" {
			key, err = url.QueryUnescape(key)
		}
		if err != nil || c.Size < 0 || !strings.HasPrefix(key, prefix) {
			return nil, "", fmt.Errorf("the listing has the invalid entry %q", c.Key)
		}
		page = append(page, object{key: key, etag: strings.Trim(c.ETag, `"`), size: c.Size, modified: c.LastModified})
	}
	if !listing.IsTruncated {
		return page, "", nil
	}
	if next = listing.NextContinuationToken; next == "" || next == token {
		return nil, "", errors.New("the listing is incomplete, but names no next page")
	}
	return page, next, nil
}
