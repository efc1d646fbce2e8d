package lossreport

import (
	"cmp"
	"context"
	"slices"

	blobio "objstore/blob"
	"objstore/blob/read"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

const (
	verifyMemory = 64 << 20 // bytes of stripes, in all scans together
	readMemory   = 32 << 20 // bytes of one scan's pool
)

// verify reports whether a successor has the bytes of the blob old. If so, it completes s.layout.
//
// Sealed shards prove nothing: they may be from an attempt that failed its check and was never
// committed. But a shard's digest depends only on its blob's ID and bytes. So verify decodes the body,
// cuts it into the data shards of old again, and compares their digests with the record. That needs
// neither the old shards nor an encryption key.
func (x *scan) verify(ctx context.Context, s *successor, old *metadata.Blob) (bool, error) {
	g := s.geometry
	shards, err := x.reader(ctx, s)
	if err != nil {
		return false, err
	}
	oldGeometry, err := erasure.StoredGeometry(erasure.Profile{K: old.K, M: old.M}, old.Size, old.CellSize)
	size := g.N() * g.Cell(0)
	weight := min(int64(size), verifyMemory)
	if err != nil || x.stripes.Acquire(ctx, weight) != nil {
		return false, cmp.Or(err, ctx.Err())
	}
	defer x.stripes.Release(weight)
	buf := make([]byte, size)
	before, after := blobio.NewDigester(old.ID, oldGeometry), blobio.NewDigester(s.id, g)
	for stripe := range g.Stripes() {
		cells := slices.Collect(slices.Chunk(buf[:g.N()*g.Cell(stripe)], g.Cell(stripe)))
		if err := shards.Fill(ctx, stripe*int64(g.CellSize), cells); oerr.Is(err, oerr.Unavailable) {
			return false, nil // a drive that did not answer blocks the finish by itself
		} else if err != nil {
			return false, err
		}
		for i, cell := range cells {
			after.Add(i, cell)
		}
		before.AddBody(stripe*g.StripeSize(), buf[:g.StripeBody(stripe)])
	}
	s.layout.Digests, s.layout.Missing = after.Sums(g.N()), 1<<g.N()-1
	for _, e := range s.shards {
		if e.matches(&s.layout) {
			s.layout.Missing &^= 1 << e.index
		}
	}
	return slices.Equal(before.Sums(int(old.K)), old.Digests[:old.K]), nil
}

// reader reads a successor's shards on the drives that listed them.
func (x *scan) reader(ctx context.Context, s *successor) (*read.Unmapped, error) {
	codec, err := x.codecs.Get(s.geometry.Profile)
	u := &read.Unmapped{Geometry: s.geometry, Codec: codec, Pool: x.pool}
	u.Read = func(index uint8, off int64, dst []byte) bool {
		return slices.ContainsFunc(s.shards, func(e entry) bool {
			return e.index == index && e.sealed && x.ask(ctx, e, func(ctx context.Context, ep shard.Endpoint, ref shard.Ref) error {
				req := shard.ReadRequest{Ref: ref, Offset: uint64(off), Length: uint64(len(dst)), Digest: e.digest}
				return ep.ReadChecked(ctx, req, nil, dst)
			})
		})
	}
	return u, err
}
