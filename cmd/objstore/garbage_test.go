package main

import (
	"testing"

	"objstore/internal/config"
)

func TestOnlyALargeHeapLowersTheGCPercentage(t *testing.T) {
	s := &config.Settings{PutBufferBytes: 192 << 20, MetaCacheBytes: 64 << 20}
	for liveMiB, want := range map[int64]int{0: 200, 128: 200, 256: 100, 512: 50, 4096: 50} {
		if got := gcPercent(s, liveMiB<<20); got != want {
			t.Errorf("a live heap of %d MiB gets %d %%, want %d", liveMiB, got, want)
		}
	}
}
