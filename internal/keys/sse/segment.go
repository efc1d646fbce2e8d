package sse

import (
	"crypto/cipher"
	"encoding/binary"

	"objstore/internal/oerr"
)

// Sizes in bytes. A stored segment divides the checksum block of a shard, so in a full stripe no
// segment lies in two blocks or two shards.
const (
	StoredSegment = 16 << 10
	TagSize       = 16
	PlainSegment  = StoredSegment - TagSize
)

// Segments returns how many segments hold size plaintext bytes. An empty body has none.
func Segments(size int64) int64 { return (size + PlainSegment - 1) / PlainSegment }

// StoredSize returns the length of the ciphertext of size plaintext bytes.
func StoredSize(size int64) int64 { return size + Segments(size)*TagSize }

// StoredRange returns the ciphertext that decrypts bytes [off, off+n) of a body of size bytes.
func StoredRange(size, off, n int64) (storedOff, storedLen int64) {
	storedOff = off / PlainSegment * StoredSegment
	return storedOff, min(Segments(off+n)*StoredSegment, StoredSize(size)) - storedOff
}

// Body encrypts or decrypts the segments of one body. It is not safe for concurrent use.
//
// One tag for a whole body would make a reader fetch all of it to trust any range. Each segment
// therefore has its own tag. Its nonce holds its number and whether it is the last, as in the STREAM
// construction (Hoang et al., CRYPTO 2015). A segment thus opens only at its own place in its own
// body, and a body that was cut short has no valid end.
type Body struct {
	aead  cipher.AEAD
	size  int64
	nonce [12]byte
}

// Clone returns a Body for another goroutine. It may be called while b is in use.
func (b *Body) Clone() *Body { return &Body{aead: b.aead, size: b.size} }

// PlainLen returns the number of plaintext bytes in a segment.
func (b *Body) PlainLen(segment int64) int {
	return int(min(PlainSegment, b.size-segment*PlainSegment))
}

func (b *Body) nonceOf(segment int64) []byte {
	binary.BigEndian.PutUint64(b.nonce[3:], uint64(segment))
	b.nonce[11] = 0
	if segment == Segments(b.size)-1 {
		b.nonce[11] = 1
	}
	return b.nonce[:]
}

// Seal appends a stored segment to dst, which may be plain[:0]. Seal each segment only once.
func (b *Body) Seal(dst, plain []byte, segment int64) []byte {
	return b.aead.Seal(dst, b.nonceOf(segment), plain, nil)
}

// Open appends a segment's plaintext to dst, which may be stored[:0]. The error is Corrupt.
func (b *Body) Open(dst, stored []byte, segment int64) ([]byte, error) {
	if len(stored) == b.PlainLen(segment)+TagSize {
		if plain, err := b.aead.Open(dst, b.nonceOf(segment), stored, nil); err == nil {
			return plain, nil
		}
	}
	return nil, oerr.Errorf("sse.open", oerr.Corrupt, "encrypted segment %d failed authentication: the stored data was changed", segment)
}
