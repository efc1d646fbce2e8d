package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

// maxDocument bounds the response of Do, in bytes. It holds a listing of the longest keys.
const maxDocument = 16 << 20

// WithHeader is this client, but Put, PutPart, the batches and Do sign and send one more header, such
// as Content-Type. Given x-amz-checksum-crc64nvme, an upload does not compute it. The result is cheap
// enough for each call, and is not closed.
func (c *Client) WithHeader(name, value string) *Client {
	added := sigv4.Header{Name: strings.ToLower(name), Value: strings.Join(strings.Fields(value), " ")}
	others := slices.DeleteFunc(slices.Clone(c.addedHeaders()), func(h sigv4.Header) bool { return h.Name == added.Name })
	view := *c
	view.headers = new(append(others, added))
	return &view
}

// addedHeaders returns those of WithHeader. Appending to the result copies it.
func (c *Client) addedHeaders() []sigv4.Header {
	if c.headers == nil {
		return nil
	}
	return slices.Clip(*c.headers)
}

func (q call) has(name string) bool {
	return slices.ContainsFunc(q.headers, func(h sigv4.Header) bool { return h.Name == name })
}

// Do sends an S3 request that moves no object data, such as a listing, over HTTP. After a failure it
// tries other nodes, so the request must be safe to repeat. Config.Encryption does not apply.
// It returns the response's header, even with an *Error, and its body of at most 16 MiB.
func (c *Client) Do(ctx context.Context, method, bucket, key string, query url.Values, body []byte) (header http.Header, document []byte, err error) {
	const op = "client.Do"
	sum := sha256.Sum256(body)
	q := call{method: method, bucket: bucket, key: key, headers: c.addedHeaders(), body: body, hash: hex.EncodeToString(sum[:])}
	q.query = strings.ReplaceAll(query.Encode(), "+", "%20")
	q.reads = method == http.MethodGet || method == http.MethodHead
	err = c.withFailover(ctx, q, func(ctx context.Context, q call) error {
		ctx, cancel := context.WithTimeout(ctx, httpTimeout)
		defer cancel()
		r, err := c.send(ctx, q)
		if err != nil {
			return oerr.E(op, oerr.OutcomeUnknown, err)
		}
		defer r.Body.Close()
		header = r.Header
		if r.StatusCode/100 != 2 {
			return fmt.Errorf("%s: %w", op, failure(r))
		}
		if document, err = io.ReadAll(http.MaxBytesReader(nil, r.Body, maxDocument)); err != nil {
			return oerr.Errorf(op, oerr.OutcomeUnknown, "read the response: %w", err)
		}
		return nil
	})
	return header, document, err
}
