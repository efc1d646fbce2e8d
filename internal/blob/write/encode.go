package write

import (
	"hash"
	"slices"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// CRC is a digest whose ranges can be computed separately and then combined. The first of
// Request.Digests that implements it is computed while encoding, which saves a pass over memory.
type CRC interface {
	hash.Hash
	// Update returns crc extended by p, and leaves the hash unchanged. The CRC of no bytes is 0.
	Update(crc uint64, p []byte) uint64
	// Combine has the effect of writing n bytes whose CRC is crc.
	Combine(crc uint64, n int64)
}

// splitDigests returns the first CRC among digests, or nil, and the other digests.
func splitDigests(digests []hash.Hash) (CRC, []hash.Hash) {
	for i, h := range digests {
		if sum, ok := h.(CRC); ok {
			return sum, slices.Concat(digests[:i], digests[i+1:])
		}
	}
	return nil, digests
}

// encode computes the parity and the block checksums, and adds the body bytes to sum unless that is nil.
//
// A slab is larger than a core's cache, and reading it from memory costs more than any of these
// computations. So all of them work on one block of each shard before moving to the next block.
// That is not the order of the body, so each cell gets a CRC of its own until its stripe is done.
func (s *slab) encode(c *erasure.Codec, id ident.ID, sum CRC) error {
	k, n := int(s.g.K), s.g.N()
	count := shard.Blocks(uint64(s.per))
	all := make([]uint32, n*count) // writers may keep the tables, so they are not reused
	s.crcs = make([][]uint32, n)
	for i := range s.crcs {
		s.crcs[i] = all[i*count : i*count : (i+1)*count]
	}
	block := uint64(s.first) * uint64(s.g.CellSize) / shard.BlockSize
	blocks := make([][]byte, n)
	for stripe, at := s.first, 0; at < s.per; stripe, at = stripe+1, at+s.g.CellSize {
		sums := stripeCRC{sum: sum, cell: s.g.Cell(stripe), body: int(s.g.StripeBody(stripe))}
		for off := 0; off < sums.cell; off, block = off+shard.BlockSize, block+1 {
			for i := range blocks {
				blocks[i] = s.region(i)[at+off : at+min(off+shard.BlockSize, sums.cell)]
			}
			for i := range k { // before the codec, because the checksum reads from memory faster
				s.crcs[i] = append(s.crcs[i], shard.BlockCRC(id, uint8(i), block, blocks[i]))
				sums.add(i, off, blocks[i])
			}
			if err := c.Encode(blocks); err != nil {
				return oerr.E("blob.encode", oerr.Internal, err)
			}
			for i := k; i < n; i++ {
				s.crcs[i] = append(s.crcs[i], shard.BlockCRC(id, uint8(i), block, blocks[i]))
			}
		}
		sums.finish()
	}
	return nil
}

// stripeCRC adds one stripe's body bytes to a CRC.
type stripeCRC struct {
	sum   CRC // nil: there is nothing to do
	cell  int // bytes
	body  int // bytes of the stripe, without padding
	cells [erasure.MaxShards]uint64
}

// add takes the block at offset off of data cell i.
func (c *stripeCRC) add(i, off int, block []byte) {
	n := min(len(block), c.body-i*c.cell-off)
	switch {
	case c.sum == nil || n <= 0:
	case c.cell <= shard.BlockSize: // cells of one block arrive in the order of the body
		c.sum.Write(block[:n])
	default:
		c.cells[i] = c.sum.Update(c.cells[i], block[:n])
	}
}

func (c *stripeCRC) finish() {
	if c.sum == nil || c.cell <= shard.BlockSize {
		return
	}
	for i := 0; i*c.cell < c.body; i++ {
		c.sum.Combine(c.cells[i], int64(min(c.cell, c.body-i*c.cell)))
	}
}
