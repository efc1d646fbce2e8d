package testrand

import (
	"bytes"
	"slices"
	"testing"
)

// Tests could not notice misplaced data if blocks repeated, within a body or between seeds.
func TestBodiesAreReproducibleAndShareNoBlock(t *testing.T) {
	const size = 64 << 10
	seen := map[string]bool{}
	for _, seed := range [][]any{nil, {1, 23}, {12, 3}, {"a", "bc"}, {"ab", "c"}} {
		body := Bytes(size, seed...)
		if len(body) != size || !bytes.Equal(body, Bytes(size, seed...)) {
			t.Fatalf("seed %v does not give the same %d bytes twice", seed, size)
		}
		for block := range slices.Chunk(body, 16) {
			if seen[string(block)] {
				t.Fatalf("seed %v repeats the block %x", seed, block)
			}
			seen[string(block)] = true
		}
	}
}
