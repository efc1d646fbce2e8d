package crcmath

import (
	"bytes"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestCRCsOfCombinedRangesEqualTheStandardLibrary(t *testing.T) {
	data := make([]byte, 1<<20+77)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	for name, c := range map[string]struct {
		create func() *Hash
		want   hash.Hash
	}{
		"CRC32":     {NewCRC32, crc32.NewIEEE()},
		"CRC32C":    {NewCRC32C, crc32.New(crc32.MakeTable(crc32.Castagnoli))},
		"CRC64NVME": {NewCRC64NVME, crc64.New(crc64.MakeTable(NVME))},
	} {
		want := c.want
		want.Write(data)
		for _, n := range []int{0, 1, 4097, 1 << 20} {
			h, middle := c.create(), data[9:][:n]
			_, _ = h.Write(data[:9])
			h.Combine(h.Update(h.Update(0, middle[:n/2]), middle[n/2:]), int64(n))
			for rest := range slices.Chunk(data[9+n:len(data)-1], 300_000) { // equal lengths, and another
				h.Combine(h.Update(0, rest), int64(len(rest)))
			}
			_, _ = h.Write(data[len(data)-1:])
			if !bytes.Equal(h.Sum(nil), want.Sum(nil)) {
				t.Errorf("%s with a range of %d bytes: %x, expected %x", name, n, h.Sum(nil), want.Sum(nil))
			}
		}
	}
}
