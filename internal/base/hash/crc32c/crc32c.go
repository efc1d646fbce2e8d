// Package crc32c computes CRC-32C (Castagnoli), with the same results as hash/crc32.
//
// hash/crc32 reads three short interleaved ranges of its input, which defeats the hardware prefetcher. Shard data usually arrives
// by DMA and is not in the cache, so on amd64 this package reads it in long sequential runs. BenchmarkUpdate compares both.
package crc32c

import "hash/crc32"

// table is read-only.
var table = crc32.MakeTable(crc32.Castagnoli)
