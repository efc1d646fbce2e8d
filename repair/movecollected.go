package repair

import (
	"context"
	"maps"
	"slices"

	"objstore/internal/base/parallel"
	"objstore/internal/ident"
	"objstore/metadata"
)

const lookupParallel = 8 // metadata queries of one batch at a time

// markDeleted finds the shards whose blobs were deleted during the batch. Garbage collection may have
// visited the target before the copy was made, or have taken the sources.
//
// A query for each shard would load the bucket's leader more than the rest of a move. One query for
// each bucket therefore rules out the live blobs. It never shows that a blob is deleted: the others
// are looked up singly.
func (b *moveBatch) markDeleted(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*queryTimeout)
	defer cancel()
	byBucket := map[ident.ID][]*targetShard{}
	for i := range b.shards {
		if s := &b.shards[i]; s.written || (s.err != nil && !isTargetError(s.err)) {
			byBucket[s.Bucket] = append(byBucket[s.Bucket], s)
		}
	}
	lists := slices.Collect(maps.Values(byBucket))
	parallel.For(len(lists), lookupParallel, func(i int) { lists[i] = b.withoutLive(ctx, lists[i]) })
	rest := slices.Concat(lists...)
	parallel.For(len(rest), lookupParallel, func(i int) { rest[i].deleted = b.collected(ctx, rest[i]) })
}

// withoutLive drops those shards of one bucket whose blobs are known to be referenced.
func (b *moveBatch) withoutLive(ctx context.Context, shards []*targetShard) []*targetShard {
	q := &metadata.Query{Op: metadata.QueryBlobRows, Key: shards[0].Key}
	for _, s := range shards {
		q.Blobs = append(q.Blobs, s.Blob.ID)
	}
	a, err := b.w.bucketQuery(ctx, shards[0].Bucket, q)
	if err != nil {
		return shards
	}
	live := map[ident.ID]bool{}
	for i := range a.Blobs {
		live[a.Blobs[i].Blob.ID] = true
	}
	return slices.DeleteFunc(shards, func(s *targetShard) bool { return live[s.Blob.ID] })
}

// collected reports whether garbage collection may be past the shard's blob.
func (b *moveBatch) collected(ctx context.Context, s *targetShard) bool {
	if !s.garbage {
		return b.w.superseded(ctx, &s.BlobRef)
	}
	a, err := b.w.bucketQuery(ctx, s.Bucket, &metadata.Query{Op: metadata.QueryReferenced, Key: s.Key, Blobs: []ident.ID{s.Blob.ID}})
	return err == nil && len(a.Referenced) == 1 && !a.Referenced[0]
}
