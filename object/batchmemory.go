package object

import (
	"context"
	"time"

	"objstore/internal/fair"
)

const (
	minLookupMemory = 56 << 20        // bytes, for all batches; a quarter admits any batch
	maxBatchMemory  = 24 << 20        // bytes, for one
	batchAdmitWait  = 2 * time.Second // an RDMA transfer must start within 5 s
)

// WithCaller names the user whose share of the engine's memory a call takes. Unnamed callers have
// one share of the memory for batches, and no limit on buffers.
func WithCaller(ctx context.Context, name string) context.Context {
	return &fair.Context{Context: ctx, Caller: name}
}

// admitBatch admits the heap memory of an open batch, or fails with Busy. Its versions and inline
// bodies take up to a thousand times as much as a GET's, for as long as its client reads. A batch
// waits only before its lookups.
func (e *Engine) admitBatch(ctx context.Context, weight int64) (*lease, error) {
	if fair.Caller(ctx) == "" {
		ctx = WithCaller(ctx, "(unnamed)")
	}
	return e.admit.lookup.enter(ctx, weight, batchAdmitWait)
}
