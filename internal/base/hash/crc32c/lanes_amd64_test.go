package crc32c

import "testing"

// Update does not use the lanes on every processor, so they are tested separately.
func TestLanesEqualTheStandardLibrary(t *testing.T) {
	data := randomBytes(4 * laneBlock)
	for _, n := range []int{laneBlock - 1, laneBlock, laneBlock + 1, 3*laneBlock + 77} {
		for at := range 65 {
			crc, p := uint32(at)*0x9e3779b9, data[at:][:n]
			if got, want := updateLanes(crc, p), standard(crc, p); got != want {
				t.Fatalf("%d bytes at %d: %08x, expected %08x", n, at, got, want)
			}
		}
	}
}
