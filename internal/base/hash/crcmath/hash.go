package crcmath

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/minio/crc64nvme"

	"objstore/internal/base/hash/crc32c"
)

// Hash is one of S3's CRCs as a hash.Hash. Its ranges can also be computed separately, and then combined.
type Hash struct {
	// Update returns crc extended by p, and leaves the hash unchanged. The CRC of no bytes is 0.
	// Several goroutines may call it at once.
	Update func(crc uint64, p []byte) uint64

	size int    // The CRC has this many bytes.
	poly uint64 // The polynomial is in reflected form.
	crc  uint64 // This is the CRC of all bytes so far.

	// shift moves a CRC past shiftBytes bytes. It takes microseconds to compute, and most ranges of
	// a body have the same length.
	shift      uint64
	shiftBytes int64
}

// NewCRC32 returns the CRC with the IEEE polynomial.
func NewCRC32() *Hash { return &Hash{Update: updateCRC32, size: 4, poly: crc32.IEEE} }

// NewCRC32C returns the CRC with the Castagnoli polynomial.
func NewCRC32C() *Hash { return &Hash{Update: updateCRC32C, size: 4, poly: crc32.Castagnoli} }

// NewCRC64NVME returns the CRC with the polynomial NVME.
func NewCRC64NVME() *Hash { return &Hash{Update: crc64nvme.Update, size: 8, poly: NVME} }

func updateCRC32(crc uint64, p []byte) uint64 {
	return uint64(crc32.Update(uint32(crc), crc32.IEEETable, p))
}

func updateCRC32C(crc uint64, p []byte) uint64 { return uint64(crc32c.Update(uint32(crc), p)) }

// Combine has the effect of writing n bytes whose CRC is crc.
func (h *Hash) Combine(crc uint64, n int64) {
	width := uint(8 * h.size)
	if h.shift == 0 || n != h.shiftBytes {
		h.shift, h.shiftBytes = powMod(uint64(n)*8, width, h.poly), n
	}
	h.crc = mulMod(h.shift, h.crc, width, h.poly) ^ crc
}

func (h *Hash) Write(p []byte) (int, error) {
	h.crc = h.Update(h.crc, p)
	return len(p), nil
}

func (h *Hash) Sum(b []byte) []byte {
	if h.size == 4 {
		return binary.BigEndian.AppendUint32(b, uint32(h.crc))
	}
	return binary.BigEndian.AppendUint64(b, h.crc)
}

func (h *Hash) Sum64() uint64  { return h.crc }
func (h *Hash) Reset()         { h.crc = 0 }
func (h *Hash) Size() int      { return h.size }
func (h *Hash) BlockSize() int { return 1 }
