package object

import (
	"io"
	"slices"

	"objstore/internal/sse"
)

// encrypter fills the slabs of one blob with ciphertext. It implements write.Transform.
//
// Reading each segment to its final place would take a system call or work request for every 16 KiB.
// A second buffer would double the memory. So the plaintext is read into the slab without gaps, but
// shifted towards its end and one segment into the parity, which is not computed yet:
//
//	read:    |    free    | plain 0 | plain 1 | plain 2 |
//	sealed:  | 0 + tag | 1 + tag | 2 + tag |   parity   |
//
// The invariant: a sealed segment overwrites only plaintext that has been hashed and sealed. A stripe
// holds whole segments, so none lies in two slabs.
type encrypter struct {
	cipher  *sse.Body
	length  int64                   // of the plaintext
	scratch [sse.StoredSegment]byte // for a segment that lies in several pieces
}

func (x *encrypter) StoredLength() int64 { return sse.StoredSize(x.length) }

func (x *encrypter) Fill(off int64, pieces [][]byte, parity []byte, sum io.Writer, read func([][]byte, []byte) error) error {
	size := 0
	for _, p := range pieces {
		size += len(p)
	}
	segments := (size + sse.StoredSegment - 1) / sse.StoredSegment
	var spill []byte
	if len(parity) >= sse.StoredSegment && segments > 2 {
		spill = parity[:sse.StoredSegment]
	}
	stored, plain := pieceList(pieces), pieceList(slices.Clone(pieces))
	plain.skip(segments*sse.TagSize + len(spill))
	if err := read(plain, spill); err != nil {
		return err
	}
	plain = append(plain, spill)
	for i := range int64(segments) {
		x.seal(&stored, &plain, off/sse.StoredSegment+i, spill == nil, sum)
	}
	return nil
}

// seal moves one segment from the front of plain to the front of stored.
func (x *encrypter) seal(stored, plain *pieceList, segment int64, overlap bool, sum io.Writer) {
	n := x.cipher.PlainLen(segment)
	src := x.scratch[:n]
	if overlap || len((*plain)[0]) < n {
		plain.read(src)
	} else {
		src = plain.next(n)
	}
	whole := len((*stored)[0]) >= n+sse.TagSize
	if whole { // before the CRC, because the cipher is slow enough to hide the reads from memory
		x.cipher.Seal(stored.next(n + sse.TagSize)[:0], src, segment)
	}
	_, _ = sum.Write(src) // a hash cannot fail
	if !whole {
		stored.write(x.cipher.Seal(x.scratch[:0], src, segment))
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
