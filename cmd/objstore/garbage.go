package main

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/config"
)

const (
	minGCPercent = 50  // bounds the CPU time that limitGarbage can cost
	maxGCPercent = 200 // applies while the heap is small
)

// limitGarbage lowers Go's GC percentage while the live heap is large, until ctx ends.
//
// A high percentage saves CPU time while the heap is small. But at 200, the 250 MiB that 2,000 slow
// clients hold would let the heap grow to 750 MiB. So garbage also has a limit in bytes, which
// grows with the node's sizes. An operator who sets GOGC gets that percentage alone.
func limitGarbage(ctx context.Context, s *config.Settings) {
	// The collector applies the percentage to the sum of these.
	inUse := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	for current := maxGCPercent; retry.Pause(ctx, cadence.Align(time.Second)); {
		metrics.Read(inUse)
		live := int64(inUse[0].Value.Uint64() + inUse[1].Value.Uint64())
		if percent := gcPercent(s, live); percent != current {
			current = percent
			debug.SetGCPercent(percent)
		}
	}
}

func gcPercent(s *config.Settings, liveBytes int64) int {
	allowed := 100 * (s.PutBufferBytes + s.MetaCacheBytes) / max(liveBytes, 1)
	return int(min(max(allowed, minGCPercent), maxGCPercent))
}
