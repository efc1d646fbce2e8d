package write

import (
	"cmp"
	"hash"
	"math/bits"
	"slices"

	"objstore/erasure"
	"objstore/internal/base/hash/crcmath"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// splitDigests returns the first CRC among digests, or nil, and the other digests.
// That CRC is computed while encoding, which saves a pass over memory.
func splitDigests(digests []hash.Hash) (*crcmath.Hash, []hash.Hash) {
	for i, h := range digests {
		if sum, ok := h.(*crcmath.Hash); ok {
			return sum, slices.Concat(digests[:i], digests[i+1:])
		}
	}
	return nil, digests
}

// encode computes the parity and the block checksums, and adds the body bytes to sum unless that is nil.
//
// A slab is larger than a core's cache, and reading it from memory costs more than any of these
// computations. So all of them work on one block of each shard before moving to the next block.
func (s *slab) encode(c *erasure.Codec, id ident.ID, sum *crcmath.Hash) error {
	n, count := s.g.N(), shard.Blocks(uint64(s.per))
	all := make([]uint32, n*count) // writers may keep the tables, so they are not reused
	s.crcs = make([][]uint32, n)
	for i := range s.crcs {
		s.crcs[i] = all[i*count : (i+1)*count : (i+1)*count]
	}
	if !s.hasLanes { // cells of one block are met in the order of the body
		runs := crcRuns{sum: sum, inOrder: s.g.Cell(s.first) <= shard.BlockSize}
		defer runs.combine()
		return s.encodeBlocks(c, id, 0, count, &runs)
	}
	// A power of two divides a cell into equal runs, whose CRCs are cheaper to combine.
	step := max(1, laneBytes/shard.BlockSize>>(bits.Len8(s.g.K)-1))
	errs := make([]error, (count+step-1)/step)
	runLanes(len(errs), sum, func(lane int, runs *crcRuns) {
		errs[lane] = s.encodeBlocks(c, id, lane*step, min((lane+1)*step, count), runs)
	})
	return cmp.Or(errs...)
}

// encodeBlocks encodes blocks [from, to) of each shard's part of the slab.
func (s *slab) encodeBlocks(c *erasure.Codec, id ident.ID, from, to int, runs *crcRuns) error {
	k, blocks := int(s.g.K), make([][]byte, s.g.N())
	first := uint64(s.first) * uint64(s.g.CellSize) / shard.BlockSize
	for b := from; b < to; b++ {
		at := b * shard.BlockSize
		for i := range blocks {
			blocks[i] = s.region(i)[at:min(at+shard.BlockSize, s.per)]
		}
		stripe := s.first + int64(at/s.g.CellSize)
		off, cell := stripe*s.g.StripeSize()+int64(at%s.g.CellSize), int64(s.g.Cell(stripe))
		for i, block := range blocks[:k] { // before the codec: the checksum reads from memory faster
			s.crcs[i][b] = shard.BlockCRC(id, uint8(i), first+uint64(b), block)
			runs.add(off, block[:max(0, min(int64(len(block)), s.g.BodyLen-off))])
			off += cell
		}
		if err := c.Encode(blocks); err != nil {
			return oerr.E("blob.encode", oerr.Internal, err)
		}
		for i := k; i < len(blocks); i++ {
			s.crcs[i][b] = shard.BlockCRC(id, uint8(i), first+uint64(b), blocks[i])
		}
	}
	return nil
}
