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

// ReadEach does the work of Endpoint.ReadBatch with a call for each read.
func ReadEach(ctx context.Context, ep Endpoint, reads []*BatchRead) {
	parallel.For(len(reads), BatchDepth, func(i int) {
		r := reads[i]
		if r.Err = ctx.Err(); r.Err == nil {
			r.Err = ep.ReadChecked(ctx, r.ReadRequest, nil, r.Dst)
		}
	})
}
