package object

import (
	"context"
	"sync"

	"objstore/blob/read"
	"objstore/internal/base/fair"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// BatchEntry names one version for OpenBatch, and the bytes of it that may be read.
type BatchEntry struct {
	Key     string
	Version metadata.VersionID // zero for the current version
	// The range may reach past the object's end. A negative Length means to the end.
	Offset, Length int64
}

// BatchResult is the outcome of one entry's lookup.
type BatchResult struct {
	Version *metadata.Version // nil if Err is set. Entries may share it, so do not change it.
	Err     error             // as from OpenVersion
}

// BatchRange is a run of body bytes inside the range and the object of a successful entry.
type BatchRange struct {
	Entry          int // index into Batch.Results
	Offset, Length int64
}

// Batch is a list of objects opened for reading. Close it.
type Batch struct {
	Results []BatchResult // in the order of the entries
	// WriteRanges writes the ranges to w in order, with nothing between them. In other respects it is
	// like Object.WriteRange.
	WriteRanges func(ctx context.Context, w read.Client, ranges []BatchRange) error
	Close       func()
	// Unlock is Object.Unlock for all encrypted entries, without checksums. It changes the Results
	// of those that fail. Entries that need no customer key ignore it.
	Unlock func(ctx context.Context, customerKey *sse.Key)
}

// OpenBatch is OpenVersion for up to metadata.MaxLookups entries of one bucket. Each lookup is
// linearizable, but the batch is not a snapshot. An error that concerns one entry is its result.
// The batch's memory counts against the share of the user that WithCaller names.
func (e *Engine) OpenBatch(ctx context.Context, bucket string, entries []BatchEntry, withBody bool) (*Batch, error) {
	const op = "object.open_batch"
	if len(entries) > metadata.MaxLookups {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "%d entries, expected at most %d", len(entries), metadata.MaxLookups)
	}
	if _, err := e.bucket(ctx, bucket); err != nil {
		return nil, oerr.Wrap(op, err)
	}
	b, err := e.lookUpBatch(ctx, bucket, entries, withBody)
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	b.lockAll()
	b.parkLater(fair.Of(ctx))
	batch := &Batch{Results: make([]BatchResult, len(entries)), WriteRanges: b.writeRanges, Close: sync.OnceFunc(b.close)}
	b.report(batch.Results)
	batch.Unlock = func(ctx context.Context, customerKey *sse.Key) {
		b.unlock(ctx, customerKey)
		b.report(batch.Results)
	}
	return batch, nil
}

func (b *batchLookup) report(results []BatchResult) {
	for i, at := range b.ofEntry {
		results[i] = BatchResult{b.found[at].Version, b.found[at].Err}
	}
}

// writeRanges checks all ranges before it writes any, and joins those that continue each other.
func (b *batchLookup) writeRanges(ctx context.Context, w read.Client, ranges []BatchRange) error {
	joined := make([]bodyRange, 0, len(ranges))
	for _, r := range ranges {
		if !b.withBody || r.Entry < 0 || r.Entry >= len(b.ofEntry) || b.found[b.ofEntry[r.Entry]].Err != nil {
			return oerr.Errorf("object.read", oerr.InvalidArgument, "entry %d was not opened with a body", r.Entry)
		}
		found := &b.found[b.ofEntry[r.Entry]]
		if err := checkRange(found.Version, true, r.Offset, r.Length); err != nil {
			return err
		}
		x := bodyRange{v: found.Version, inline: found.Body, off: r.Offset, n: r.Length}
		if l := b.locked[b.ofEntry[r.Entry]]; l != nil {
			var err error
			if x.key, err = l.unlocked(ctx); err != nil {
				return err
			}
		}
		if i := len(joined) - 1; i >= 0 && joined[i].v == found.Version && joined[i].off+joined[i].n == r.Offset {
			joined[i].n += r.Length
		} else if r.Length > 0 {
			joined = append(joined, x)
		}
	}
	return sender{e: b.e, bucket: b.bucket, batch: true}.deliver(ctx, w, joined...)
}
