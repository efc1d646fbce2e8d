package lossreport

import (
	"context"
	"slices"

	"objstore/erasure"
	blobio "objstore/internal/blob"
	"objstore/metadata"
	"objstore/shard"
)

const verifyMemory = 64 << 20 // bytes of stripes, in all scans together

// verify reports whether a successor has the bytes of the blob old. If so, it completes s.layout.
//
// Sealed shards prove nothing: they may be from an attempt that failed its check and was never
// committed. But a shard's digest depends only on its blob's ID and bytes. So verify decodes the body,
// cuts it into the data shards of old again, and compares their digests with the record. That needs
// neither the old shards nor an encryption key.
func (x *scan) verify(ctx context.Context, s *successor, old *metadata.Blob) bool {
	g := s.geometry
	oldGeometry, err := erasure.StoredGeometry(erasure.Profile{K: old.K, M: old.M}, old.Size, old.CellSize)
	size := g.N() * g.Cell(0)
	weight := min(int64(size), verifyMemory)
	if err != nil || x.stripes.Acquire(ctx, weight) != nil {
		return false
	}
	defer x.stripes.Release(weight)
	buf := make([]byte, size)
	before, after := blobio.NewDigester(old.ID, oldGeometry), blobio.NewDigester(s.id, g)
	for stripe := range g.Stripes() {
		cells := slices.Collect(slices.Chunk(buf[:g.N()*g.Cell(stripe)], g.Cell(stripe)))
		if !x.readStripe(ctx, s, stripe*int64(g.CellSize), cells) {
			return false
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
	return slices.Equal(before.Sums(int(old.K)), old.Digests[:old.K])
}

// readStripe fills the cells at an offset of the shards. If too many cells are damaged, each row of
// blocks may still have k good ones.
func (x *scan) readStripe(ctx context.Context, s *successor, off int64, cells [][]byte) bool {
	size := len(cells[0])
	if x.decode(ctx, s, off, cells, 0, size) {
		return true
	}
	for lo := 0; lo < size; lo += shard.BlockSize {
		if !x.decode(ctx, s, off, cells, lo, min(lo+shard.BlockSize, size)) {
			return false
		}
	}
	return true
}

// decode fills bytes [lo, hi) of all cells from k shards. It reads them where they were listed.
// Package blob/read cannot, because it follows the map, which may even lack their placement group.
func (x *scan) decode(ctx context.Context, s *successor, off int64, cells [][]byte, lo, hi int) bool {
	ranges, wanted := make([][]byte, len(cells)), make([]bool, len(cells))
	needed := s.geometry.K
	for i, cell := range cells {
		read := func(e entry) bool {
			return int(e.index) == i && e.sealed && x.ask(ctx, e, func(ctx context.Context, ep shard.Endpoint, ref shard.Ref) error {
				req := shard.ReadRequest{Ref: ref, Offset: uint64(off) + uint64(lo), Length: uint64(hi - lo), Digest: e.digest}
				return shard.ReadChecked(ctx, ep, req, cell[lo:hi])
			})
		}
		if needed > 0 && slices.ContainsFunc(s.shards, read) {
			ranges[i] = cell[lo:hi]
			needed--
		} else {
			ranges[i], wanted[i] = cell[lo:lo], true
		}
	}
	codec, err := x.codecs.Get(s.geometry.Profile)
	return err == nil && codec.Reconstruct(ranges, wanted) == nil
}
