package object

import (
	"context"

	"objstore/shard"
)

const (
	maxSliceRead  = 256 << 10 // bytes of adjacent blocks in one read
	maxSlicePiece = 1 << 20   // bytes in one write to the client, as for a GET
)

// slice is a run of small ranges of a batch, which share one buffer and one exchange with each node.
//
// A fetch for each range would cost goroutines, timers and messages for each of its shards. It would
// also read a whole block for a few KiB, and then again for the next range. A slice lists the blocks
// that its ranges touch, each once, in whatever order the ranges come and however they overlap.
//
// Invariant: a slice is admitted as a whole, and never waits for read memory while it holds some.
type slice struct {
	e      *Engine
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
	src     *source
	shard   int
	bodyOff int64
	at      int64 // in the buffer
}

type inlineBytes struct {
	data []byte
	at   int64 // in the buffer
}

// planSlice takes bytes from the front of ranges until it reaches limit or a large range.
func (e *Engine) planSlice(ctx context.Context, bucket string, ranges []bodyRange, limit int64) (*slice, error) {
	s := &slice{e: e, limit: limit, blocks: map[blobOffset]int64{}}
	for _, x := range ranges {
		if !x.isSmall() {
			break
		}
		if x.v.Inline {
			if !s.addInline(x.inline[x.off:][:x.n]) {
				break
			}
			continue
		}
		parts := e.partsOf(bucket, x.v, x.off, x.n)
		for part, ok := parts.next(ctx); ok; part, ok = parts.next(ctx) {
			if !s.addExtent(part) {
				return s, nil
			}
		}
		if parts.err != nil {
			return nil, parts.err
		}
	}
	return s, nil
}

// addInline reports whether there was room for data.
func (s *slice) addInline(data []byte) bool {
	n := int64(len(data))
	if max(s.size, s.length)+n > s.limit {
		return false
	}
	s.inline = append(s.inline, inlineBytes{data, s.size})
	s.addPiece(s.size, n)
	s.size += n
	return true
}

// addExtent adds x block by block, and reports whether there was room for all of it.
// Cells begin at block boundaries, so a block holds one run of body bytes.
func (s *slice) addExtent(x extent) bool {
	bodyOff, shardLen := x.off, x.src.g.ShardLen()
	for p := range x.src.g.Plan(x.off, x.n) {
		for off, end := p.ShardOff, p.ShardOff+int64(p.Len); off < end; {
			skip := off % shard.BlockSize
			block := window{off - skip, min(shard.BlockSize, shardLen-(off-skip))}
			n, key := min(end-off, block.n-skip), blobOffset{x.src.blob.ID, bodyOff - skip}
			at, known := s.blocks[key]
			if s.length+n > s.limit || !known && s.size+block.n > s.limit {
				return false
			}
			if !known {
				at, s.blocks[key] = s.size, s.size
				s.addBlock(x.src, p.Shard, block, key.off)
			}
			s.addPiece(at+skip, n)
			off, bodyOff = off+n, bodyOff+n
		}
	}
	return true
}

// addBlock puts a block of shard i at the end of the buffer. It extends the last read if it can.
func (s *slice) addBlock(src *source, i int, block window, bodyOff int64) {
	at := s.size
	s.size += block.n
	if len(s.reads) > 0 {
		last := &s.reads[len(s.reads)-1]
		n := int64(last.Length)
		if last.src.blob == src.blob && last.shard == i && last.bodyOff+n == bodyOff && last.at+n == at && n < maxSliceRead {
			last.Length += uint64(block.n)
			return
		}
	}
	r := sliceRead{src: src, shard: i, bodyOff: bodyOff, at: at}
	r.Offset, r.Length = uint64(block.off), uint64(block.n)
	s.reads = append(s.reads, r)
}

func (s *slice) addPiece(at, n int64) {
	s.length += n
	if len(s.pieces) > 0 {
		if last := &s.pieces[len(s.pieces)-1]; last.off+last.n == at && last.n+n <= maxSlicePiece {
			last.n += n
			return
		}
	}
	s.pieces = append(s.pieces, window{at, n})
}

// weight is the memory that has to be admitted for the slice.
func (s *slice) weight() int64 { return poolClass(int(s.size)) }

// bytes returns what the client gets of the filled buffer.
func (s *slice) bytes(buf []byte) [][]byte {
	pieces := make([][]byte, len(s.pieces))
	for i, p := range s.pieces {
		pieces[i] = buf[p.off:][:p.n]
	}
	return pieces
}
