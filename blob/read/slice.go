package read

import (
	"context"
	"errors"

	"objstore/shard"
)

const (
	maxSliceRead  = 256 << 10 // bytes of adjacent blocks in one read
	maxSlicePiece = 1 << 20   // bytes in one write to the client, as for a GET
)

// Slice is a run of small ranges of a batch, which share one buffer and one exchange with each node.
//
// A fetch for each range would cost goroutines, timers and messages for each of its shards. It would
// also read a whole block for a few KiB, and then again for the next range. A slice lists the blocks
// that its ranges touch, each once, in whatever order the ranges come and however they overlap.
//
// Its reads are pipelined on shard connections, and bypass the cache. A call on the connection for
// small reads would need one more copy, always be encrypted, and delay single GETs behind its
// replies. A slice never rebuilds, which would be a second implementation of hedges, moves and
// salvage. An object with an unavailable data shard therefore costs more in a batch than in a
// single GET.
//
// Invariant: a slice is admitted as a whole, and never waits for read memory while it holds some.
type Slice struct {
	r      *Reader
	limit  int64 // of both size and length
	size   int64 // bytes of buffer
	length int64 // bytes for the client

	reads  []sliceRead
	inline []inlineBytes
	pieces []window             // of the buffer, in the order in which the client gets them
	blocks map[blobOffset]int64 // where each block lies in the buffer, by its offset in the blob's body
}

// sliceRead is a run of blocks of one data shard that are also adjacent in the body.
type sliceRead struct {
	shard.BatchRead
	src     *Source
	shard   int
	bodyOff int64
	at      int64 // in the buffer
}

type inlineBytes struct {
	data []byte
	at   int64 // in the buffer
}

// ErrSliceFailed says that a slice could not be read as such, and that nothing of it was sent. The
// caller streams its bytes instead, which can wait for memory, salvage scattered damage and follow
// a new map.
var ErrSliceFailed = errors.New("a slice could not be read")

// SendSlice sends one slice, and returns its length. plan adds bytes to the slice until it is full.
// It is called again, with a smaller slice, if there is no memory for that one.
func (d *Download) SendSlice(ctx context.Context, plan func(*Slice) error) (int64, error) {
	if err := d.awaitClient(ctx); err != nil {
		return 0, err
	}
	limit := floorPowerOfTwo(min(d.limit, d.r.Windows.Bulk.Capacity()/aheadShare)) // as the pool rounds
	s, buf, err := shrinkToFit(ctx, d, limit, func(limit int64) (*Slice, int, error) {
		s := &Slice{r: d.r, limit: limit, blocks: map[blobOffset]int64{}}
		err := plan(s)
		return s, int(s.size), err
	})
	if err != nil {
		return 0, err
	}
	defer buf.Release()
	if !s.fill(ctx, buf) {
		return s.length, ErrSliceFailed
	}
	pieces := make([][]byte, len(s.pieces))
	for i, p := range s.pieces {
		pieces[i] = buf.B[p.off:][:p.n]
	}
	return s.length, d.offer(ctx, buf, pieces, s.length)
}

// AddBytes adds bytes that are in no blob, and reports whether there was room for them.
func (s *Slice) AddBytes(data []byte) bool {
	n := int64(len(data))
	if max(s.size, s.length)+n > s.limit {
		return false
	}
	s.inline = append(s.inline, inlineBytes{data, s.size})
	s.addPiece(s.size, n)
	s.size += n
	return true
}

// AddExtent adds x block by block, and reports whether there was room for all of it.
// Cells begin at block boundaries, so a block holds one run of body bytes.
func (s *Slice) AddExtent(x Extent) bool {
	bodyOff, shardLen := x.Off, x.Source.g.ShardLen()
	for p := range x.Source.g.Plan(x.Off, x.N) {
		for off, end := p.ShardOff, p.ShardOff+int64(p.Len); off < end; {
			skip := off % shard.BlockSize
			block := window{off - skip, min(shard.BlockSize, shardLen-(off-skip))}
			n, key := min(end-off, block.n-skip), blobOffset{x.Source.Blob.ID, bodyOff - skip}
			at, known := s.blocks[key]
			if s.length+n > s.limit || (!known && s.size+block.n > s.limit) {
				return false
			}
			if !known {
				at, s.blocks[key] = s.size, s.size
				s.addBlock(x.Source, p.Shard, block, key.off)
			}
			s.addPiece(at+skip, n)
			off, bodyOff = off+n, bodyOff+n
		}
	}
	return true
}

// addBlock puts a block of shard i at the end of the buffer. It extends the last read if it can.
func (s *Slice) addBlock(src *Source, i int, block window, bodyOff int64) {
	at := s.size
	s.size += block.n
	if len(s.reads) > 0 {
		last := &s.reads[len(s.reads)-1]
		n := int64(last.Length)
		if last.src.Blob == src.Blob && last.shard == i &&
			last.bodyOff+n == bodyOff && last.at+n == at && n < maxSliceRead {
			last.Length += uint64(block.n)
			return
		}
	}
	r := sliceRead{src: src, shard: i, bodyOff: bodyOff, at: at}
	r.Offset, r.Length = uint64(block.off), uint64(block.n)
	s.reads = append(s.reads, r)
}

func (s *Slice) addPiece(at, n int64) {
	s.length += n
	if len(s.pieces) > 0 {
		if last := &s.pieces[len(s.pieces)-1]; last.off+last.n == at && last.n+n <= maxSlicePiece {
			last.n += n
			return
		}
	}
	s.pieces = append(s.pieces, window{at, n})
}
