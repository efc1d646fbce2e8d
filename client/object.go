package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"unicode"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

// maxSmallPut is the size in bytes up to which a node stores a body with its metadata by default.
const maxSmallPut = 8 << 10

// Result says what a request did.
type Result struct {
	ETag  string
	Bytes int64 // moved
	Size  int64 // of the whole object, after Head or where a range was asked for; otherwise −1
	RDMA  bool  // the body went over RDMA
	// Declined is why a server that was asked for RDMA answered over HTTP, as it says: a reason such as busy, or "" where
	// it was not asked or did not decline. The client's own reasons are client_port and not_delivered.
	Declined string

	VersionID string // "" in a bucket without versioning
	Placed    int64  // of Bytes, those that storage nodes wrote to the buffer themselves (direct placement)
}

// Put stores the first n bytes of b. After an error, IsOutcomeUnknown says whether they may have been stored.
// Up to 8 KiB go over HTTP; see Config.SmallPutsOverRDMA.
func (c *Client) Put(ctx context.Context, bucket, key string, b *Buffer, n int) (Result, error) {
	q := call{method: http.MethodPut, bucket: bucket, key: key, write: c.newWrite(key, n)}
	q.small = n <= maxSmallPut && !c.cfg.SmallPutsOverRDMA
	return c.put(ctx, "client.Put", c.cfg.Encryption.creating(q), b, n)
}

func (c *Client) put(ctx context.Context, op string, q call, b *Buffer, n int) (res Result, err error) {
	if err := b.checkTransfer(op, 0, n); err != nil {
		return Result{}, err
	}
	q.headers = append(q.headers, c.addedHeaders()...)
	if !q.has(crcHeader) {
		q = q.with(crcHeader, crc64NVME(b.Bytes()[:n]))
	}
	q.transfers = n > 0
	if c.cfg.FastETag && !q.has(etagHeader) {
		q = q.with(etagHeader, "fast")
	}
	err = c.withFailover(ctx, q, func(ctx context.Context, q call) (err error) {
		res, err = c.putAt(ctx, op, q, b, n)
		return err
	})
	return res, err
}

// putAt uploads to one node, over RDMA or else HTTP.
func (c *Client) putAt(ctx context.Context, op string, q call, b *Buffer, n int) (Result, error) {
	out, err := c.overRDMA(ctx, q, b, n)
	if err != nil {
		return Result{}, oerr.Wrap(op, err)
	}
	if !out.declined {
		return out.result, nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	q.body = b.Bytes()[:n]
	if c.cfg.SignPayload {
		sum := sha256.Sum256(q.body)
		q.hash = hex.EncodeToString(sum[:])
	}
	r, err := c.sendBody(ctx, op, q, oerr.OutcomeUnknown)
	if err != nil {
		return Result{}, err
	}
	defer r.Body.Close()
	res := resultOf(r)
	if res.ETag == "" {
		return Result{}, oerr.Errorf(op, oerr.OutcomeUnknown, "the answer has no ETag, so it is not the store's; check the endpoint and any proxy")
	}
	res.Bytes, res.Declined = int64(n), out.reason
	return res, nil
}

// Get writes an object, or length bytes of it from offset, to the start of b; length 0 is everything from offset on. It
// never writes more than b has room for: what does not fit is an error.
func (c *Client) Get(ctx context.Context, bucket, key string, b *Buffer, offset, length int64) (Result, error) {
	return c.GetVersion(ctx, bucket, key, Version{}, b, offset, length)
}

// Version selects what a read may return, so that several ranges come from one object. The zero
// Version is the current one.
type Version struct {
	ETag string // sent as If-Match: with another ETag the read fails with status 412
	ID   string // reads this version even if it is not current; needs s3:GetObjectVersion
}

// selectIn returns the call with the version's header and query.
func (v Version) selectIn(op string, q call) (call, error) {
	if strings.ContainsFunc(v.ETag, unicode.IsControl) {
		return q, oerr.Errorf(op, oerr.InvalidArgument, "the ETag %q has a control character", v.ETag)
	}
	if v.ETag != "" {
		q = q.with("if-match", `"`+strings.Trim(v.ETag, `"`)+`"`)
	}
	if v.ID != "" {
		q.query = "versionId=" + sigv4.EscapeQuery(v.ID)
	}
	return q, nil
}

// GetVersion is Get for one version. Take its ETag or ID from the Result of Head, Get or Put.
func (c *Client) GetVersion(ctx context.Context, bucket, key string, v Version, b *Buffer, offset, length int64) (res Result, err error) {
	const op = "client.Get"
	if b, err = b.destination(op); err != nil {
		return Result{}, err
	}
	if offset < 0 || length < 0 || length > int64(b.n) || offset > math.MaxInt64-length {
		return Result{}, oerr.Errorf(op, oerr.InvalidArgument, "%d bytes from %d into a buffer of %d", length, offset, b.n)
	}
	q := call{method: http.MethodGet, bucket: bucket, key: key, reads: true, transfers: true, length: int(length)}
	if q, err = v.selectIn(op, q); err != nil {
		return Result{}, err
	}
	switch {
	case length > 0:
		q.headers = append(q.headers, sigv4.Header{Name: "range", Value: fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)})
	case offset > 0:
		q.headers = append(q.headers, sigv4.Header{Name: "range", Value: fmt.Sprintf("bytes=%d-", offset)})
	}
	err = c.download(ctx, op, q, b, func(head Result, body io.Reader) (err error) {
		if res = head; !res.RDMA {
			res, err = readInto(op, b, body, head)
		}
		return err
	})
	return res, err
}

// Head returns an object's ETag, Size and VersionID. If the key or the bucket does not exist, the
// error is an *Error with the Code NotFound.
func (c *Client) Head(ctx context.Context, bucket, key string) (res Result, err error) {
	return c.head(ctx, "client.Head", bucket, key, Version{})
}

func (c *Client) head(ctx context.Context, op, bucket, key string, v Version) (res Result, err error) {
	if bucket == "" || key == "" { // that would be another operation
		return Result{}, oerr.Errorf(op, oerr.InvalidArgument, "a bucket and a key are required")
	}
	q, err := v.selectIn(op, call{method: http.MethodHead, bucket: bucket, key: key, reads: true})
	if err != nil {
		return Result{}, err
	}
	err = c.download(ctx, op, q, nil, func(head Result, _ io.Reader) error {
		res = Result{ETag: head.ETag, VersionID: head.VersionID, Size: head.Bytes}
		return nil
	})
	return res, err
}

// receiver takes a successful response. The body is nil for a GET that RDMA served.
type receiver func(head Result, body io.Reader) error

// download runs a read with failover. Each attempt starts from the beginning, so the bytes of two
// versions never mix. b is nil if no object data moves.
func (c *Client) download(ctx context.Context, op string, q call, b *Buffer, receive receiver) error {
	return c.withFailover(ctx, c.cfg.Encryption.accessing(q), func(ctx context.Context, q call) error {
		return c.downloadAt(ctx, op, q, b, receive)
	})
}

// downloadAt reads from one node, over RDMA or else HTTP.
func (c *Client) downloadAt(ctx context.Context, op string, q call, b *Buffer, receive receiver) error {
	declined := ""
	if b != nil {
		out, err := c.overRDMA(ctx, q, b, cmp.Or(q.length, b.n))
		if err != nil {
			return oerr.Wrap(op, err)
		}
		if !out.declined || out.body != nil {
			defer out.discardBody()
			out.result.Declined = out.reason
			return receive(out.result, out.body)
		}
		declined = out.reason
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	r, err := c.sendBody(ctx, op, q, oerr.Unavailable)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	res := resultOf(r)
	res.Declined = declined
	return receive(res, r.Body)
}

// Delete removes an object. That there is none is no error.
func (c *Client) Delete(ctx context.Context, bucket, key string) error {
	return c.plain(ctx, "client.Delete", call{method: http.MethodDelete, bucket: bucket, key: key, write: c.newWrite(key, 0)}, nil)
}

// readInto takes a body that came over HTTP.
func readInto(op string, b *Buffer, body io.Reader, res Result) (Result, error) {
	if res.Bytes > int64(b.n) {
		return Result{}, oerr.Errorf(op, oerr.InvalidArgument, "%d bytes into a buffer of %d", res.Bytes, b.n)
	}
	if res.Bytes < 0 {
		return readToEnd(op, b, body, res)
	}
	if _, err := io.ReadFull(body, b.Bytes()[:res.Bytes]); err != nil {
		return Result{}, oerr.E(op, oerr.Unavailable, err)
	}
	return res, nil
}

// readToEnd takes a body whose length was not said before it. Only io.EOF is its end: a connection that breaks says
// something else.
func readToEnd(op string, b *Buffer, body io.Reader, res Result) (Result, error) {
	n, more := 0, [1]byte{}
	for {
		to := b.Bytes()[n:]
		if len(to) == 0 {
			to = more[:]
		}
		m, err := body.Read(to)
		if n += m; n > b.n {
			return Result{}, oerr.Errorf(op, oerr.InvalidArgument, "more than %d bytes into a buffer of as many", b.n)
		}
		if err == io.EOF {
			res.Bytes = int64(n)
			return res, nil
		}
		if err != nil {
			return Result{}, oerr.E(op, oerr.Unavailable, err)
		}
	}
}
