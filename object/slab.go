package object

import (
	"context"
	"io"
	"iter"
	"sync/atomic"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// slab is a run of whole stripes: the n shards' parts of it one after the other, each contiguous, as it
// will stand in the shard. Cells travel in slabs: one append carries a shard's part of one slab.
type slab struct {
	g       erasure.Geometry
	buf     *shard.Buf // is freed last
	parity  *shard.Buf // holds the parity shards; nil if buf does
	first   int64      // stripe
	per     int        // bytes for each shard
	bodyOff int64      // of its first body byte in the blob
	body    int64      // body bytes
	crcs    [][]uint32

	refs  atomic.Int32 // of this node's goroutines that read buf. A writer that reads it for longer holds buf itself
	freed func()       // told when the last of refs has gone, unless nil
	extra *lease       // of buf, unless that was admitted with the put
}

// slabStripes returns how many stripes go into one slab.
func slabStripes(g erasure.Geometry) int64 { return max(1, slabBytes/int64(g.CellSize)) }

// slabCount returns the number of slabs of a blob.
func slabCount(g erasure.Geometry) int64 {
	per := slabStripes(g)
	return (g.Stripes() + per - 1) / per
}

// slabSize returns the buffer that slab number 0, the largest, needs.
func slabSize(g erasure.Geometry) int {
	return g.N() * int(min(slabStripes(g)*int64(g.CellSize), g.ShardLen()))
}

// splitSlabsAbove is the slab size, in bytes, above which the memory saved is worth a second buffer.
const splitSlabsAbove = 8 << 20

// slabBuffers returns the buffer sizes of a slab with per bytes of each shard. Parity gets a second buffer if
// that takes less of the pool (8+4 MiB instead of 16), or if no buffer holds the whole slab.
func slabBuffers(g erasure.Geometry, per int) (first, second int) {
	data, parity := per*int(g.K), per*int(g.M)
	whole := data + parity
	if whole > splitSlabsAbove && (shard.BufSize(whole) == 0 || poolClass(data)+poolClass(parity) < poolClass(whole)) {
		return data, parity
	}
	return whole, 0
}

// slabMemory returns what the largest slab of this width takes of the pool, and whether the pool has such buffers.
func slabMemory(g erasure.Geometry, width int64) (weight int64, fits bool) {
	first, second := slabBuffers(g, int(min(width*slabStripes(g)*int64(g.CellSize), g.ShardLen())))
	if weight = poolClass(first); second > 0 {
		weight += poolClass(second)
	}
	return weight, shard.BufSize(max(first, second)) > 0
}

// newSlab gets the memory for slab number num, where each slab is as large as width ordinary ones. It has one reference.
func newSlab(ctx context.Context, pool *shard.Pool, g erasure.Geometry, num, width int64) (*slab, error) {
	stripes := width * slabStripes(g)
	s := &slab{g: g, first: num * stripes}
	shardOff := s.first * int64(g.CellSize)
	s.per = int(min(stripes*int64(g.CellSize), g.ShardLen()-shardOff))
	s.bodyOff = s.first * g.StripeSize()
	s.body = min(stripes*g.StripeSize(), g.BodyLen-s.bodyOff)
	first, second := slabBuffers(g, s.per)
	var err error
	if s.buf, err = pool.Get(ctx, first); err != nil {
		return nil, err
	}
	if second > 0 { // both were admitted together, so this cannot deadlock
		if s.parity, err = pool.Get(ctx, second); err != nil {
			s.buf.Release()
			return nil, err
		}
		s.buf.Retain()
		s.parity.OnFree(s.buf.Release)
	}
	s.refs.Store(1)
	return s, nil
}

func (s *slab) release() {
	if s.refs.Add(-1) > 0 {
		return
	}
	if s.parity != nil {
		s.parity.Release()
	}
	s.buf.Release()
	if s.freed != nil {
		s.freed()
	}
}

// region is shard i's part.
func (s *slab) region(i int) []byte {
	buf := s.bufOf(i)
	if buf == s.parity {
		i -= int(s.g.K)
	}
	return buf.B[i*s.per : (i+1)*s.per : (i+1)*s.per]
}

// bufOf returns the buffer that holds shard i's part.
func (s *slab) bufOf(i int) *shard.Buf {
	if s.parity != nil && i >= int(s.g.K) {
		return s.parity
	}
	return s.buf
}

// pieces yields the slab's body bytes in order.
func (s *slab) pieces() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		base := s.first * int64(s.g.CellSize)
		for p := range s.g.Plan(s.bodyOff, s.body) {
			at := int(p.ShardOff - base)
			if !yield(s.region(p.Shard)[at : at+p.Len]) {
				return
			}
		}
	}
}

// fill reads the slab's body bytes and zero-fills the last stripe.
func (s *slab) fill(in *intake) error {
	var err error
	if in.encrypter != nil {
		err = in.encrypter.fill(s, in)
	} else {
		err = in.readPieces(s.buf, s.pieces())
	}
	if err != nil {
		return err
	}
	last := s.g.Stripes() - 1
	at := int((last - s.first) * int64(s.g.CellSize))
	if at >= s.per {
		return nil // the last stripe is in another slab
	}
	cell, body := s.g.Cell(last), s.g.StripeBody(last)
	for i := range int(s.g.K) {
		used := max(0, min(int64(cell), body-int64(i)*int64(cell)))
		clear(s.region(i)[at+int(used) : at+cell])
	}
	return nil
}

// checksum computes the checksums again, for another blob id.
func (s *slab) checksum(blob ident.ID) [][]uint32 {
	crcs := newCRCs(s.g.N(), s.per)
	first := uint64(s.first) * uint64(s.g.CellSize) / shard.BlockSize
	for i := range crcs {
		crcs[i] = shard.AppendCRCs(crcs[i], blob, uint8(i), first, s.region(i))
	}
	return crcs
}

// newCRCs makes n empty tables with room for the blocks of per bytes. Writers may keep them, so they are not reused.
func newCRCs(n, per int) [][]uint32 {
	blocks := shard.Blocks(uint64(per))
	all, tables := make([]uint32, n*blocks), make([][]uint32, n)
	for i := range tables {
		tables[i] = all[i*blocks : i*blocks : (i+1)*blocks]
	}
	return tables
}

// expectEOF reads the end of a body. A reader that checks something at the end does it now, before the commit.
func expectEOF(r io.Reader, length int64) error {
	const tries = 100 // of reads that return nothing; io.ErrNoProgress after that, as in package bufio
	var b [1]byte
	for range tries {
		n, err := r.Read(b[:])
		switch {
		case n > 0:
			return oerr.Errorf("object.body", oerr.InvalidArgument, "body goes on after the %d bytes it was to have", length)
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
	return io.ErrNoProgress
}
