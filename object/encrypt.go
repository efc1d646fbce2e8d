package object

import (
	"slices"

	"objstore/internal/keys/sse"
)

// encrypter fills the slabs of one blob with ciphertext. It implements write.Transform.
//
// Reading each segment to its final place would take a system call or work request for every 16 KiB.
// A second buffer would double the memory. So the plaintext is read into the slab without gaps, but
// shifted towards its end. The cipher's input and output must not overlap in part, so the shift is a
// segment longer than the tags need. The tail that no longer fits is read to the front, and moves to
// scratch memory before the first segment is sealed:
//
//	read:    |  tail   | free | plain 0 | plain 1 |
//	sealed:  |  0 + tag  |  1 + tag  | tail + tag |
//
// The invariant: a sealed segment overwrites only plaintext that has been hashed and sealed. A block
// holds whole segments, so none lies in two plans.
type encrypter struct {
	cipher *sse.Body
	length int64 // of the plaintext
}

func (x *encrypter) StoredLength() int64 { return sse.StoredSize(x.length) }

func (x *encrypter) Plan(off int64, pieces [][]byte, scratch []byte) ([][]byte, func(sum func([]byte))) {
	size := 0
	for _, p := range pieces {
		size += len(p)
	}
	segments := (size + sse.StoredSegment - 1) / sse.StoredSegment
	var tail []byte
	if min(len(scratch), len(pieces[0])) >= sse.StoredSegment && segments > 2 {
		tail = pieces[0][:sse.StoredSegment]
	}
	s := &sealer{cipher: x.cipher.Clone(), stored: pieces, plain: slices.Clone(pieces), overlap: tail == nil}
	s.plain.skip(segments*sse.TagSize + len(tail))
	if tail != nil {
		s.plain = append(s.plain, tail)
	}
	return s.plain, func(sum func([]byte)) {
		if tail != nil {
			s.plain[len(s.plain)-1] = append(scratch[:0], tail...)
		}
		s.scratch = slices.Grow(scratch[len(tail):][:0], sse.StoredSegment)
		for i := range int64(segments) {
			s.seal(off/sse.StoredSegment+i, sum)
		}
	}
}

// sealer encrypts the segments of one plan.
type sealer struct {
	cipher        *sse.Body
	stored, plain pieceList
	overlap       bool   // each segment's plaintext overlaps its ciphertext
	scratch       []byte // for such a segment, or one that lies in several pieces
}

// seal moves one segment from the front of plain to the front of stored.
func (s *sealer) seal(segment int64, sum func([]byte)) {
	n := s.cipher.PlainLen(segment)
	src := s.scratch[:n]
	if s.overlap || len(s.plain[0]) < n {
		s.plain.read(src)
	} else {
		src = s.plain.next(n)
	}
	whole := len(s.stored[0]) >= n+sse.TagSize
	if whole { // before the CRC, because the cipher is slow enough to hide the reads from memory
		s.cipher.Seal(s.stored.next(n + sse.TagSize)[:0], src, segment)
	}
	sum(src)
	if !whole {
		s.stored.write(s.cipher.Seal(s.scratch[:0], src, segment))
	}
}

// pieceList is a run of bytes in several slices. Its methods consume it from the front.
type pieceList [][]byte

// next returns at most n bytes of the first piece.
func (l *pieceList) next(n int) []byte {
	p := (*l)[0]
	if len(p) > n {
		(*l)[0] = p[n:]
		return p[:n]
	}
	*l = (*l)[1:]
	return p
}

func (l *pieceList) skip(n int) {
	for n > 0 {
		n -= len(l.next(n))
	}
}

func (l *pieceList) read(dst []byte) {
	for len(dst) > 0 {
		dst = dst[copy(dst, l.next(len(dst))):]
	}
}

func (l *pieceList) write(src []byte) {
	for len(src) > 0 {
		src = src[copy(l.next(len(src)), src):]
	}
}
