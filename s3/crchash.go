package s3

import (
	"encoding/binary"
	"hash"
	"hash/crc32"

	"github.com/minio/crc64nvme"

	"objstore/blob/write"
	"objstore/internal/base/hash/crc32c"
	"objstore/internal/base/hash/crcmath"
)

// polyNVME is the reflected polynomial of CRC64NVME.
const polyNVME = crcmath.NVME

// crcHash is one of S3's CRCs, in the form that the engine computes while it encodes a body.
type crcHash struct {
	size int // bytes
	poly uint64
	crc  uint64

	// shift moves a CRC past shiftBytes bytes. It takes microseconds to compute, and most ranges of
	// a body have the same length.
	shift      uint64
	shiftBytes int64
}

var _ write.CRC = (*crcHash)(nil)

func newCRC32() hash.Hash     { return &crcHash{size: 4, poly: crc32.IEEE} }
func newCRC32C() hash.Hash    { return &crcHash{size: 4, poly: crc32.Castagnoli} }
func newCRC64NVME() hash.Hash { return &crcHash{size: 8, poly: polyNVME} }

// Update implements write.CRC.
func (h *crcHash) Update(crc uint64, p []byte) uint64 {
	switch h.poly {
	case crc32.IEEE:
		return uint64(crc32.Update(uint32(crc), crc32.IEEETable, p))
	case crc32.Castagnoli:
		return uint64(crc32c.Update(uint32(crc), p))
	}
	return crc64nvme.Update(crc, p)
}

// Combine implements write.CRC.
func (h *crcHash) Combine(crc uint64, n int64) {
	width := uint(8 * h.size)
	if h.shift == 0 || n != h.shiftBytes {
		h.shift, h.shiftBytes = crcmath.PowMod(uint64(n)*8, width, h.poly), n
	}
	h.crc = crcmath.MulMod(h.shift, h.crc, width, h.poly) ^ crc
}

func (h *crcHash) Write(p []byte) (int, error) {
	h.crc = h.Update(h.crc, p)
	return len(p), nil
}

func (h *crcHash) Sum(b []byte) []byte {
	if h.size == 4 {
		return binary.BigEndian.AppendUint32(b, uint32(h.crc))
	}
	return binary.BigEndian.AppendUint64(b, h.crc)
}

func (h *crcHash) Reset()         { h.crc = 0 }
func (h *crcHash) Size() int      { return h.size }
func (h *crcHash) BlockSize() int { return 1 }
