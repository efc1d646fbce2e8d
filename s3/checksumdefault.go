package s3

import (
	"github.com/klauspost/cpuid/v2"

	"objstore/metadata"
)

// S3 gives a CRC64NVME to every object that arrives without a checksum. We do so only where that
// costs under 3 % of the PUT's CPU time, on a single node too. A small PUT is mostly fixed costs,
// while a large one is a few fast passes over its bytes, to which the CRC would add another.
// The checksum preset of scripts/bench measures the shares.

// The largest bodies that get a default checksum, in bytes.
const (
	maxDefaultCRC      = 64 << 10
	maxDefaultTableCRC = 1 << 10 // without carry-less multiplication
)

// defaultChecksum returns the algorithm for an object of n bytes that has none, or nil. withMD5 says
// that its MD5 is computed, which dwarfs the CRC unless it is batched.
func defaultChecksum(n int64, withMD5 bool) *algorithm {
	if n <= maxDefaultTableCRC || (hasFastCRC() && (n <= maxDefaultCRC || (withMD5 && n < minBatchedMD5))) {
		return algorithmByName("CRC64NVME")
	}
	return nil
}

// mayHaveDefaultChecksum reports whether defaultChecksum could have chosen v's checksum, on any node.
// A version does not record who chose it, so this is also true of some that the uploader sent.
func mayHaveDefaultChecksum(v *metadata.Version) bool {
	return v.Size < minBatchedMD5 && !v.Multipart() && len(v.Checksums) == 1 &&
		algorithmByID(v.Checksums[0].Algorithm) == algorithmByName("CRC64NVME")
}

// hasFastCRC repeats the conditions under which package crc64nvme uses its assembly.
func hasFastCRC() bool {
	return cpuid.CPU.Supports(cpuid.SSE2, cpuid.CLMUL, cpuid.SSE4) ||
		cpuid.CPU.Supports(cpuid.ASIMD, cpuid.PMULL, cpuid.SHA3)
}

// addDefaultChecksum gives a whole object of n bytes its default checksum, unless the request brings one.
func (p *payload) addDefaultChecksum(n int64) {
	if p.algorithm != nil {
		return
	}
	if p.algorithm = defaultChecksum(n, p.md5 != nil); p.algorithm != nil {
		p.sum, p.defaultSum = p.algorithm.create(), true
	}
}
