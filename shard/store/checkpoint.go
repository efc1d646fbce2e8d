package store

import "time"

// Blob IDs are random, so each flush of the index overlaps its whole base level. Every second flush
// makes Pebble rewrite that level, up to 64 MB, however few rows have changed. A drive that stores
// 3 GB/s and flushes after each 512 MiB would keep a core compacting, and writes stall when that
// core falls behind. So a large drive flushes less often, and reads more after a crash.
const (
	minCheckpointBytes = 512 << 20
	maxCheckpointBytes = 16 << 30
	checkpointFraction = 2048 // of the drive
)

// checkpointBytes returns the default of Limits.CheckpointBytes for a drive of this many bytes.
func checkpointBytes(capacity uint64) int64 {
	return int64(min(max(capacity/checkpointFraction, minCheckpointBytes), maxCheckpointBytes))
}

// unlinkPause returns the time between two removals of dead segments, each of which needs a flush.
// It grows with the checkpoints, and is 0 for the smallest.
func unlinkPause(checkpoint int64) time.Duration {
	steps := min(checkpoint, maxCheckpointBytes) / minCheckpointBytes
	return reclaimEvery * time.Duration(max(steps-1, 0))
}
