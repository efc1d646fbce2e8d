package drives

import "golang.org/x/sys/unix"

// The drives keep shard files open up to 1/shardFileShare of RLIMIT_NOFILE. Reopening a file costs
// a hand-off to another goroutine and a read of its footer. An open one takes about 2 KiB.
const (
	shardFileShare = 16
	minOpenShards  = 256
	maxOpenShards  = 8192
)

// A drive may have as many paused writers, each with an open file, as it may cache descriptors.
const minPausedWriters = 1024

// openShardFiles returns how many descriptors each of so many drives may cache.
func openShardFiles(drives int) int {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return minOpenShards
	}
	return int(min(max(limit.Cur/shardFileShare/uint64(drives), minOpenShards), maxOpenShards))
}
