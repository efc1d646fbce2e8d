package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"objstore/internal/edge/batchget"
	"objstore/internal/oerr"
)

// MaxBatch is the most entries of one GetBatch.
const MaxBatch = batchget.MaxEntries

// ErrNoBatches means that the server does not know batched GETs.
var ErrNoBatches = errors.New("the server does not support batched GETs; use Get and Head")

// BatchEntry names an object, or a range of one, and its place in the buffer.
type BatchEntry struct {
	Key     string
	Version Version
	Offset  int64 // in the object
	Length  int64 // 0 is to the end of the object, where a longer range ends too
	At      *int  // in the buffer; nil is after the previous body, aligned to 64 bytes
}

// BatchResult is the outcome of one entry.
type BatchResult struct {
	Err        error // nil, or an *Error; the other fields are then zero
	ETag       string
	VersionID  string
	Size       int64 // of the whole object
	At, Length int   // the body is Bytes()[At:At+Length] of the buffer

	// Checksum is that of the whole object, such as "CRC32:y/Q5Jg==", or "" if the node did not give one.
	// Ask for it with WithHeader("x-amz-checksum-mode", "ENABLED").
	Checksum string

	// RewriteGain is what a PUT of the same bytes would gain: "nothing", "life" or "encryption". It is ""
	// if the node did not say. Ask HeadBatch for it with WithHeader("x-amz-objstore-rewrite-gain", "true").
	RewriteGain string
}

// GetBatch reads up to MaxBatch objects or ranges into b with one request. It returns a result for
// each entry, in order, and a Result with Bytes, RDMA and Declined for the whole transfer.
//
// An entry that fails does not fail the call, and is not retried. Destinations that overlap or do
// not fit fail the call before anything is written. Each entry is read at its own moment: the batch
// is not a snapshot. Bytes outside the destinations are untouched, unless an interrupted attempt
// found other objects or sizes there.
func (c *Client) GetBatch(ctx context.Context, bucket string, entries []BatchEntry, b *Buffer) ([]BatchResult, Result, error) {
	const op = "client.GetBatch"
	b, err := b.destination(op)
	if err != nil || len(entries) == 0 {
		return nil, Result{}, err
	}
	request := &batchget.Request{Capacity: new(int64(b.n)), Entries: make([]batchget.Entry, len(entries))}
	for i, e := range entries {
		request.Entries[i] = batchget.Entry{Key: e.Key, VersionID: e.Version.ID, IfMatch: e.Version.ETag, Offset: e.Offset}
		if e.Length != 0 {
			request.Entries[i].Length = new(e.Length)
		}
		if e.At != nil {
			request.Entries[i].At = new(int64(*e.At))
		}
	}
	return c.batch(ctx, op, bucket, request, b)
}

// HeadBatch looks up any number of keys, with one request for each MaxBatch of them.
func (c *Client) HeadBatch(ctx context.Context, bucket string, keys []string) ([]BatchResult, error) {
	const op = "client.HeadBatch"
	entries := make([]batchget.Entry, len(keys))
	for i, key := range keys {
		entries[i].Key = key
		if err := entries[i].Validate(); err != nil {
			return nil, oerr.Errorf(op, oerr.InvalidArgument, "entry %d: %w", i, err)
		}
	}
	all := make([]BatchResult, 0, len(keys))
	for page := range slices.Chunk(entries, MaxBatch) {
		results, _, err := c.batch(ctx, op, bucket, &batchget.Request{Head: true, Entries: page}, nil)
		if err != nil {
			return nil, err
		}
		all = append(all, results...)
	}
	return all, nil
}

// Exists reports which keys exist. It fails if that is unknown for any of them; HeadBatch returns
// partial answers. Without s3:ListBucket, a missing key is AccessDenied.
func (c *Client) Exists(ctx context.Context, bucket string, keys []string) ([]bool, error) {
	results, err := c.HeadBatch(ctx, bucket, keys)
	if err != nil {
		return nil, err
	}
	exists := make([]bool, len(keys))
	for i, r := range results {
		if e, failed := errors.AsType[*Error](r.Err); failed && (e.Status != http.StatusNotFound || e.Code != "NoSuchKey") {
			return nil, fmt.Errorf("client.Exists: cannot tell whether %q exists: %w", keys[i], e)
		}
		exists[i] = r.Err == nil
	}
	return exists, nil
}

// batch sends one request. b is nil with request.Head.
func (c *Client) batch(ctx context.Context, op, bucket string, request *batchget.Request, b *Buffer) ([]BatchResult, Result, error) {
	q, err := batchCall(bucket, request)
	if err != nil {
		return nil, Result{}, oerr.E(op, oerr.InvalidArgument, err)
	}
	q.headers = append(q.headers, c.addedHeaders()...)
	var memory []byte
	if b != nil {
		memory, q.transfers = b.Bytes(), true
	}
	var results []BatchResult
	var transfer Result
	receive := func(head Result, body io.Reader) (err error) {
		transfer = head
		if results, transfer.Bytes, err = readBatch(request, head, body, memory); err != nil {
			return oerr.E(op, oerr.Unavailable, err)
		}
		return nil
	}
	err = c.withFailover(ctx, c.cfg.Encryption.accessing(q), func(ctx context.Context, q call) error {
		err := c.downloadAt(ctx, op, q, b, receive)
		if e, ok := errors.AsType[*Error](err); ok && lacksBatches(e) && !errors.Is(err, ErrNotRevoked) {
			return oerr.Errorf(op, oerr.NotImplemented, "%w (%s answered %w)", ErrNoBatches, q.node.target, e)
		}
		return err
	})
	if err != nil {
		return nil, Result{}, err
	}
	return results, transfer, nil
}

func batchCall(bucket string, request *batchget.Request) (call, error) {
	if bucket == "" || strings.Contains(bucket, "/") {
		return call{}, fmt.Errorf("bucket %q, expected a bucket's name", bucket)
	}
	if err := request.Validate(); err != nil {
		return call{}, err
	}
	body, err := json.Marshal(request)
	sum := sha256.Sum256(body)
	q := call{method: http.MethodPost, bucket: bucket, query: batchget.Query + "=", body: body, hash: hex.EncodeToString(sum[:]), reads: true}
	return q.with("content-type", "application/json"), err
}

// lacksBatches recognizes a server that refuses the request, or takes it for a form upload.
func lacksBatches(e *Error) bool {
	switch e.Code {
	case "NotImplemented", "MethodNotAllowed", "MalformedPOSTRequest", "PreconditionFailed":
		return true
	}
	return false
}
