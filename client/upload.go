package client

import (
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

// MinPart is the least size in bytes of every part but the last.
const MinPart = 5 << 20

// Part is a stored part.
type Part struct {
	Number int
	ETag   string
}

// StartUpload starts a multipart upload and returns its id.
func (c *Client) StartUpload(ctx context.Context, bucket, key string) (string, error) {
	var x struct{ UploadId string }
	q := call{method: http.MethodPost, bucket: bucket, key: key, query: "uploads="}
	err := c.plain(ctx, "client.StartUpload", c.cfg.Encryption.creating(q), &x)
	if err == nil && x.UploadId == "" {
		err = oerr.Errorf("client.StartUpload", oerr.OutcomeUnknown, "the answer has no upload ID")
	}
	return x.UploadId, err
}

// PutPart stores the first n bytes of b as a part, 1 to 10,000.
func (c *Client) PutPart(ctx context.Context, bucket, key, upload string, number int, b *Buffer, n int) (Part, Result, error) {
	q := call{method: http.MethodPut, bucket: bucket, key: key, query: "partNumber=" + strconv.Itoa(number) + "&uploadId=" + sigv4.EscapeQuery(upload)}
	res, err := c.put(ctx, "client.PutPart", c.cfg.Encryption.accessing(q), b, n)
	return Part{Number: number, ETag: res.ETag}, res, err
}

// Complete makes the object of its parts, in ascending order, and returns its ETag.
func (c *Client) Complete(ctx context.Context, bucket, key, upload string, parts []Part) (string, error) {
	done, err := c.complete(ctx, bucket, key, upload, parts)
	return done.ETag, err
}

// completion is the response to CompleteMultipartUpload.
type completion struct {
	ETag      string
	versionID string // from a header
}

func (c *Client) complete(ctx context.Context, bucket, key, upload string, parts []Part) (x completion, err error) {
	type part struct {
		PartNumber int
		ETag       string
	}
	doc := struct {
		XMLName xml.Name `xml:"CompleteMultipartUpload"`
		Part    []part
	}{}
	for _, p := range parts {
		doc.Part = append(doc.Part, part{p.Number, `"` + p.ETag + `"`})
	}
	body, err := xml.Marshal(doc)
	if err != nil {
		return x, err
	}
	q := call{method: http.MethodPost, bucket: bucket, key: key, query: "uploadId=" + sigv4.EscapeQuery(upload), body: body}
	err = c.plain(ctx, "client.Complete", c.cfg.Encryption.accessing(q), &x)
	if err == nil && x.ETag == "" { // S3 may report a failure in the body of a 200
		err = oerr.Errorf("client.Complete", oerr.OutcomeUnknown, "the answer has no ETag")
	}
	return x, err
}

// Abort gives an upload up.
func (c *Client) Abort(ctx context.Context, bucket, key, upload string) error {
	return c.plain(ctx, "client.Abort", call{method: http.MethodDelete, bucket: bucket, key: key, query: "uploadId=" + sigv4.EscapeQuery(upload)}, nil)
}

// CreateBucket makes a bucket. In us-east-1 it also succeeds if the caller owns the bucket already.
func (c *Client) CreateBucket(ctx context.Context, bucket string) error {
	return c.plain(ctx, "client.CreateBucket", call{method: http.MethodPut, bucket: bucket}, nil)
}

// plain sends a request over HTTP and reads the answer's XML into x.
func (c *Client) plain(ctx context.Context, op string, q call, x any) error {
	return c.withFailover(ctx, q, func(ctx context.Context, q call) error { return c.plainAt(ctx, op, q, x) })
}

func (c *Client) plainAt(ctx context.Context, op string, q call, x any) error {
	const maxAnswer = 1 << 20 // bytes
	ctx, cancel := context.WithTimeout(ctx, httpTimeout)
	defer cancel()
	r, err := c.send(ctx, q)
	if err != nil {
		return oerr.E(op, oerr.OutcomeUnknown, err)
	}
	defer r.Body.Close()
	if r.StatusCode/100 != 2 {
		return fmt.Errorf("%s: %w", op, failure(r))
	}
	if x == nil && r.Header.Get("X-Amz-Request-Id") == "" && strings.HasPrefix(r.Header.Get("Content-Type"), "text/html") && r.ContentLength != 0 {
		return oerr.Errorf(op, oerr.OutcomeUnknown, "the answer is a web page; check the endpoint and any proxy")
	}
	if x == nil {
		return nil
	}
	if done, ok := x.(*completion); ok {
		done.versionID = resultOf(r).VersionID
	}
	text, err := io.ReadAll(io.LimitReader(r.Body, maxAnswer))
	if err == nil {
		err = unmarshalResponse(text, x)
	}
	if err != nil {
		return oerr.E(op, oerr.OutcomeUnknown, fmt.Errorf("the answer cannot be read: %w", err))
	}
	return nil
}
