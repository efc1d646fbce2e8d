package blob

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"objstore/erasure"
	"objstore/internal/base/hash/crc32c"
	"objstore/internal/ident"
	"objstore/shard"
)

// Digester computes shard.Digest of a blob's shards from bytes that arrive in order, in pieces of any
// length. It belongs to one goroutine.
type Digester struct {
	id     ident.ID
	g      erasure.Geometry
	shards []shardDigest
}

type shardDigest struct {
	off   int64
	crc   uint32 // of the unfinished block
	table xxhash.Digest
}

// NewDigester returns a Digester that has seen no bytes.
func NewDigester(id ident.ID, g erasure.Geometry) *Digester {
	d := &Digester{id: id, g: g, shards: make([]shardDigest, g.N())}
	for i := range d.shards {
		d.shards[i].table.Reset()
	}
	return d
}

// AddBody cuts the body's next bytes, which begin at off, into the data shards.
func (d *Digester) AddBody(off int64, p []byte) {
	for piece := range d.g.Plan(off, int64(len(p))) {
		d.Add(piece.Shard, p[:piece.Len])
		p = p[piece.Len:]
	}
}

// Add adds the next bytes of one shard.
func (d *Digester) Add(index int, p []byte) {
	for s, length := &d.shards[index], d.g.ShardLen(); len(p) > 0; {
		within := int(s.off % shard.BlockSize)
		if within == 0 {
			s.crc = shard.Seed(d.id, uint8(index), uint64(s.off/shard.BlockSize))
		}
		n := min(len(p), shard.BlockSize-within)
		s.crc = crc32c.Update(s.crc, p[:n])
		s.off += int64(n)
		p = p[n:]
		if within+n == shard.BlockSize || s.off == length {
			var b [4]byte
			binary.LittleEndian.PutUint32(b[:], s.crc)
			_, _ = s.table.Write(b[:]) // it cannot fail
		}
	}
}

// Sums adds the last stripe's padding to the first n shards, and returns their digests.
func (d *Digester) Sums(n int) []uint64 {
	sums := make([]uint64, n)
	for i := range sums {
		d.Add(i, make([]byte, d.g.ShardLen()-d.shards[i].off))
		sums[i] = d.shards[i].table.Sum64()
	}
	return sums
}
