package main

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"slices"

	"github.com/minio/crc64nvme"

	"objstore/internal/test/benchprobe"
)

// barePass is one step of a request, timed without a store. That shows shares of a request's CPU
// time which are smaller than the differences between its runs.
type barePass struct {
	name    string
	seconds func(size int64) (float64, error) // CPU time for one body
}

const (
	crcBlock      = 64 << 10 // bytes; they stay in the cache, as they do while a node encodes them
	crcTablePiece = 121      // bytes; for so few, the library works as without carry-less multiplication
	crcVolume     = 64 << 20
)

// crcSeconds times a CRC64NVME that gets its input in pieces of at most the given size.
func crcSeconds(piece int) func(int64) (float64, error) {
	return func(size int64) (float64, error) {
		block, sum := slices.Repeat([]byte{1}, int(max(1, min(size, crcBlock)))), crc64nvme.New()
		seconds, err := benchprobe.ThreadSeconds(func() error {
			for range crcVolume / len(block) {
				for p := range slices.Chunk(block, piece) {
					_, _ = sum.Write(p) // never fails
				}
			}
			return nil
		})
		return seconds * float64(size) / crcVolume, err
	}
}

// gcmSeconds times one call that seals a body in place.
func gcmSeconds(size int64) (float64, error) {
	block, keyErr := aes.NewCipher(make([]byte, 32))
	gcm, err := cipher.NewGCM(block)
	if err := errors.Join(keyErr, err); err != nil {
		return 0, err
	}
	buf := slices.Repeat([]byte{1}, int(size)+gcm.Overhead())
	return benchprobe.ThreadSeconds(func() error {
		gcm.Seal(buf[:0], make([]byte, gcm.NonceSize()), buf[:size], nil)
		return nil
	})
}
