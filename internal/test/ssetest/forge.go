package ssetest

import (
	"bytes"
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"objstore/internal/keys/sse"
)

// Forgeries returns changed copies of a block of four segments, by name. Each leaves the first segment
// intact, and has the block's CRC32C under any seed, so that only a tag can expose it. Other is a block
// of another body.
func Forgeries(block, other []byte) map[string][]byte {
	const s = sse.StoredSegment
	forged := map[string][]byte{
		"changed": slices.Concat(block[:s], []byte{^block[s]}, block[s+1:]),
		"swapped": slices.Concat(block[:s], block[2*s:3*s], block[s:2*s], block[3*s:]),
		"cut-off": slices.Concat(block[:s], make([]byte, 3*s)),
		"foreign": slices.Concat(block[:s], other[s:2*s], block[2*s:]),
	}
	end := len(block) - crc32.Size
	for _, f := range forged { // a CRC is linear, and a difference followed by its own remainder has none
		difference := bytes.Clone(f[:end])
		subtle.XORBytes(difference, difference, block)
		remainder := ^crc32.Update(^uint32(0), crc32.MakeTable(crc32.Castagnoli), difference)
		binary.LittleEndian.PutUint32(f[end:], binary.LittleEndian.Uint32(block[end:])^remainder)
	}
	return forged
}
