package s3

import (
	"context"
	"errors"
	"io"
	"time"

	"objstore/internal/edge/batchget"
	"objstore/object"
	"objstore/s3/apierr"
)

// The engine admits the entries of a batched GET that it looks up. The batch itself holds memory
// for the text that the engine never sees: a long request, or the messages of refused entries.
const (
	batchTextCopies = 4   // the body, its keys, and the keys again in messages and in the manifest
	batchEntryBytes = 256 // an entry's state, result and range
	minEntryText    = len(`{"key":"k"},`)
	refusalBytes    = 1 << 10 // a refused entry's error and result

	smallBatchText = 256 << 10
	batchTextTime  = 5 * time.Second // for a longer request to arrive
)

// batchBytes estimates the memory of a batch. Its entries alone never make it a large request: a
// data loader has hundreds of full batches open, and none of their entries is refused.
func batchBytes(text int64, entries, refused int) int64 {
	bytes := batchTextCopies*text + int64(refused)*refusalBytes
	return max(bytes, min(bytes+int64(entries)*batchEntryBytes, slotBytes))
}

// readBatchText reads the body. A long one holds memory before any key is authorized, so it may
// not arrive as slowly as an upload.
func (q *request) readBatchText(p *payload) ([]byte, error) {
	bytes := batchBytes(p.length, int(p.length)/minEntryText, 0)
	if bytes > slotBytes { // it cannot wait for more later
		bytes += batchget.MaxEntries * refusalBytes
	}
	if err := q.hold(bytes); err != nil {
		return nil, err
	}
	if p.length <= smallBatchText {
		return io.ReadAll(p.tee())
	}
	timeout := time.AfterFunc(batchTextTime, p.cut)
	text, err := io.ReadAll(p.tee())
	if !timeout.Stop() {
		return nil, apierr.Errorf(apierr.RequestTimeout,
			"A batch of more than %d KiB of JSON must arrive within %v. Split it.", smallBatchText>>10, batchTextTime)
	}
	return text, err
}

// holdRefusals holds memory for the refused entries, and returns what readBatchText took for the
// others.
func (q *request) holdRefusals(entries, refused int) error {
	bytes := batchBytes(q.body.n, entries, refused)
	q.shrink(bytes)
	return q.hold(bytes)
}

// openBatch looks entries up, and holds no slot meanwhile. The engine admits lookups itself, and the
// batches ahead may be waiting for their clients. An RDMA client is declined in time.
func (q *request) openBatch(entries []object.BatchEntry, withBody bool) (*object.Batch, error) {
	ctx := q.ctx()
	if q.hasRDMAToken() && !q.rdma.declined {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.rdmaTimeLeft())
		defer cancel()
	}
	q.w.slot.pause()
	opened, err := q.h.deps.Engine.OpenBatch(ctx, q.bucket, entries, withBody)
	if err == nil {
		q.w.slot.resume()
	}
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return opened, err
	}
	if err == nil { // entries may have failed for the deadline alone
		opened.Close()
	}
	if !q.servesRDMA() {
		return nil, q.tooManyRequests()
	}
	return nil, &apierr.Error{Code: apierr.SlowDown, Err: err}
}
