package crc32c

import (
	"hash/crc32"

	"github.com/klauspost/cpuid/v2"
)

const stride = 256 // bytes that fold takes in one step

// fold reduces p to stride bytes with the same remainder, by carry-less multiplication. state is the CRC register before
// p. len(p) is a multiple of stride, and at least twice that.
//
//go:noescape
func fold(rest *[stride]byte, state uint32, p []byte)

const laneBlock = 64 << 10 // bytes that lanes takes

// lanes returns the CRC register after p. It runs the CRC32 instruction over the four quarters of p
// side by side, each of which is long enough to prefetch.
//
//go:noescape
func lanes(state uint32, p *[laneBlock]byte) uint32

// Update returns the checksum crc extended by p.
func Update(crc uint32, p []byte) uint32 {
	if n := len(p) / stride * stride; n >= 4*stride && cpuid.CPU.Supports(cpuid.AVX2, cpuid.VPCLMULQDQ) {
		var rest [stride]byte
		fold(&rest, ^crc, p[:n])
		crc, p = crc32.Update(^uint32(0), table, rest[:]), p[n:]
	}
	return updateLanes(crc, p)
}

// updateLanes is Update for processors without VPCLMULQDQ.
func updateLanes(crc uint32, p []byte) uint32 {
	for len(p) >= laneBlock && cpuid.CPU.Supports(cpuid.SSE42, cpuid.CLMUL) {
		crc, p = ^lanes(^crc, (*[laneBlock]byte)(p)), p[laneBlock:]
	}
	return crc32.Update(crc, table, p)
}
