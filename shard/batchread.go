package shard

import (
	"context"

	"objstore/internal/base/parallel"
)

// BatchDepth is how many reads of one batch may wait for a node's drives at a time.
const BatchDepth = 8

// BatchRead is one read of a batch.
type BatchRead struct {
	ReadRequest
	Dst []byte // as for Endpoint.Read
	Err error  // the outcome: nil if Dst is filled and verified
}

// BatchReader is an Endpoint for which many small reads cost less together than one by one.
type BatchReader interface {
	// ReadBatch is ReadChecked for each read, and sets each Err. The reads fail separately, but one
	// that hangs may delay the others until ctx ends.
	ReadBatch(ctx context.Context, reads []*BatchRead)
}

// ReadBatch calls ep's ReadBatch if it has one, and otherwise ReadEach.
func ReadBatch(ctx context.Context, ep Endpoint, reads []*BatchRead) {
	if b, ok := ep.(BatchReader); ok {
		b.ReadBatch(ctx, reads)
	} else {
		ReadEach(ctx, ep, reads)
	}
}

// ReadEach does the work of ReadBatch with a call for each read.
func ReadEach(ctx context.Context, ep Endpoint, reads []*BatchRead) {
	parallel.For(len(reads), BatchDepth, func(i int) {
		r := reads[i]
		if r.Err = ctx.Err(); r.Err == nil {
			r.Err = ReadChecked(ctx, ep, r.ReadRequest, r.Dst)
		}
	})
}
