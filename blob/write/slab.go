package write

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"objstore/blob"
	"objstore/erasure"
	"objstore/shard"
)

// slab is a run of whole stripes. It has each shard's part of them in one piece, as that will stand
// in the shard, so that one append carries it.
type slab struct {
	g       erasure.Geometry
	buf     *shard.Buf // is freed last
	parity  *shard.Buf // holds the parity shards; nil if buf does
	first   int64      // stripe
	per     int        // bytes of each shard
	bodyOff int64      // of its first body byte in the blob
	body    int64      // body bytes
	crcs    [][]uint32 // by shard

	hasLanes   bool
	input      [][]byte                 // where a Transform wants the body's bytes
	transforms []func(sum func([]byte)) // by lane

	refs atomic.Int32 // of this node's goroutines. A writer that needs a buffer longer retains that.
	done func()       // called after the last of refs, unless nil
}

// splitSlabsAbove is the slab size, in bytes, above which the memory saved is worth a second buffer.
const splitSlabsAbove = 8 << 20

// shardBytes returns each shard's part of slab num.
func (l layout) shardBytes(num int64) int {
	size := l.stripes * int64(l.g.CellSize)
	return int(min(size, l.g.ShardLen()-num*size))
}

// buffers returns the buffer sizes of slab num. Parity gets a second buffer if that takes less of
// the pool (8+4 MiB instead of 16), or if no buffer holds the whole slab.
func (l layout) buffers(num int64) (first, second int) {
	data, parity := l.shardBytes(num)*int(l.g.K), l.shardBytes(num)*int(l.g.M)
	whole := data + parity
	if whole > splitSlabsAbove && (shard.BufSize(whole) == 0 || blob.SizeOf(data)+blob.SizeOf(parity) < blob.SizeOf(whole)) {
		return data, parity
	}
	return whole, 0
}

// fitsBuffers reports whether a pool has buffers that are large enough.
func (l layout) fitsBuffers() bool { return shard.BufSize(max(l.buffers(0))) > 0 }

// slabMemory returns what the first slab, which is the largest, takes of the pool.
func (l layout) slabMemory() int64 {
	first, second := l.buffers(0)
	if second == 0 {
		return blob.SizeOf(first)
	}
	return blob.SizeOf(first) + blob.SizeOf(second)
}

// nextSlab returns slab num with its body bytes, and with one reference. Whatever the outcome, it
// calls freed when nothing can touch the slab's memory any more.
func (u *upload) nextSlab(ctx context.Context, num int64, freed func()) (_ *slab, err error) {
	s := &slab{g: u.g, first: num * u.stripes, per: u.shardBytes(num), bodyOff: num * u.slabBody()}
	s.body = min(u.slabBody(), u.g.BodyLen-s.bodyOff)
	s.hasLanes = u.hasLanes()
	first, second := u.buffers(num)
	if s.buf, err = u.Slabs.Allocate(ctx, first); err != nil {
		freed()
		return nil, err
	}
	s.buf.OnFree(freed)
	s.refs.Store(1)
	if second > 0 { // both were admitted together, so this cannot deadlock
		if s.parity, err = u.Slabs.Allocate(ctx, second); err == nil {
			s.buf.Retain()
			s.parity.OnFree(s.buf.Release)
		}
	}
	began := time.Now()
	if err == nil {
		err = u.awaitBody(func() error { return u.fill(s) })
	}
	if err != nil {
		s.release()
		return nil, err
	}
	if u.base != nil { // the inbox is empty, and only the unreserved chunk is used from now on
		u.in.inbox.Release()
	}
	isLarge := u.slabCount() > 1 || u.slabMemory() > blob.SmallBuffer
	if isLarge && !u.narrow && time.Since(began) <= 4*u.HeadTime {
		u.flowing.Add(1)
	}
	s.pad()
	return s, nil
}

// pad fills the rest of the blob's last stripe with zeros, if the slab has that stripe.
func (s *slab) pad() {
	if !s.isLast() {
		return
	}
	last := s.g.Stripes() - 1
	at := int(last-s.first) * s.g.CellSize
	cell := s.g.Cell(last)
	body := int(s.g.StripeBody(last))
	for i := range int(s.g.K) {
		clear(s.region(i)[at+max(0, min(cell, body-i*cell)) : at+cell])
	}
}

func (s *slab) isLast() bool { return s.bodyOff+s.body == s.g.BodyLen }

func (s *slab) release() {
	if s.refs.Add(-1) > 0 {
		return
	}
	if s.parity != nil {
		s.parity.Release()
	}
	s.buf.Release()
	if s.done != nil {
		s.done()
	}
}

// region returns shard i's part.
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
func (s *slab) pieces() iter.Seq[[]byte] { return s.piecesOf(s.bodyOff, s.body) }

// piecesOf yields the n bytes at offset off of the body, which lie inside the slab.
func (s *slab) piecesOf(off, n int64) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		base := s.first * int64(s.g.CellSize)
		for p := range s.g.Plan(off, n) {
			if !yield(s.region(p.Shard)[p.ShardOff-base:][:p.Len]) {
				return
			}
		}
	}
}
