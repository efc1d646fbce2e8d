package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"

	"objstore/internal/oerr"
	"objstore/internal/sigv4"
)

// Result says what a request did.
type Result struct {
	ETag  string
	Bytes int64 // moved
	Size  int64 // of the whole object, where a range was asked for; otherwise −1
	RDMA  bool  // the body went over RDMA
	// Declined is why a server that was asked for RDMA answered over HTTP, as it says: a reason such as busy, or "" where
	// it was not asked or did not decline.
	Declined string
}

// Put stores the first n bytes of b. After an error, IsOutcomeUnknown says whether they may have been stored.
func (c *Client) Put(ctx context.Context, bucket, key string, b *Buffer, n int) (Result, error) {
	return c.put(ctx, "client.Put", call{method: http.MethodPut, bucket: bucket, key: key}, b, n)
}

func (c *Client) put(ctx context.Context, op string, q call, b *Buffer, n int) (Result, error) {
	if n < 0 || n > b.n {
		return Result{}, oerr.Errorf(op, oerr.InvalidArgument, "%d bytes of a buffer of %d", n, b.n)
	}
	q.headers = append(q.headers, sigv4.Header{Name: crcHeader, Value: crc64NVME(b.Bytes()[:n])})
	if c.cfg.FastETag {
		q = q.with(etagHeader, "fast")
	}
	declined := ""
	if b.mr != nil && n > 0 && !c.cfg.HTTPOnly {
		out, err := c.overRDMA(ctx, q, b, n)
		if err != nil {
			return Result{}, oerr.Wrap(op, err)
		}
		if !out.declined {
			return out.result, nil
		}
		declined = out.reason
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
	res.Bytes, res.Declined = int64(n), declined
	return res, nil
}

// Get writes an object, or length bytes of it from offset, to the start of b; length 0 is everything from offset on. It
// never writes more than b has room for: what does not fit is an error.
func (c *Client) Get(ctx context.Context, bucket, key string, b *Buffer, offset, length int64) (Result, error) {
	const op = "client.Get"
	if offset < 0 || length < 0 || length > int64(b.n) {
		return Result{}, oerr.Errorf(op, oerr.InvalidArgument, "%d bytes from %d into a buffer of %d", length, offset, b.n)
	}
	q := call{method: http.MethodGet, bucket: bucket, key: key}
	switch {
	case length > 0:
		q.headers = append(q.headers, sigv4.Header{Name: "range", Value: fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)})
	case offset > 0:
		q.headers = append(q.headers, sigv4.Header{Name: "range", Value: fmt.Sprintf("bytes=%d-", offset)})
	}
	declined := ""
	if b.mr != nil && !c.cfg.HTTPOnly {
		out, err := c.overRDMA(ctx, q, b, b.n)
		switch {
		case err != nil:
			return Result{}, oerr.Wrap(op, err)
		case out.body != nil:
			defer out.body.Close()
			out.result.Declined = out.reason
			return readInto(op, b, out.body, out.result)
		case !out.declined:
			return out.result, nil
		}
		declined = out.reason
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	r, err := c.sendBody(ctx, op, q, oerr.Unavailable)
	if err != nil {
		return Result{}, err
	}
	defer r.Body.Close()
	res := resultOf(r)
	res.Declined = declined
	return readInto(op, b, r.Body, res)
}

// Delete removes an object. That there is none is no error.
func (c *Client) Delete(ctx context.Context, bucket, key string) error {
	return c.plain(ctx, "client.Delete", call{method: http.MethodDelete, bucket: bucket, key: key}, nil)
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
