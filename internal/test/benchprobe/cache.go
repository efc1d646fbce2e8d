package benchprobe

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Sync completes the pending writes of dir's file system, so that the next run does not pay for them.
func Sync(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd())))
}

// Evict removes the files under dir from the page cache. Dirty pages stay, so call Sync first.
func Evict(dir string) error {
	visit := func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			err = evictFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the running store removed it
			return nil
		}
		return err
	}
	return filepath.WalkDir(dir, visit)
}

func evictFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return os.NewSyscallError("fadvise", unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

// NoGatewayCache turns the gateway cache off.
const NoGatewayCache = "OBJ_GET_CACHE_BYTES=0"

// NoScrub turns the scrub off. Its first pass may find a benchmark's objects, and Warm would take
// its reads for cache misses.
const NoScrub = "OBJ_VERIFY_INTERVAL=0s"

// LeaderLease turns the leader lease on, so that a virtual machine measures the default of bare metal.
const LeaderLease = "OBJ_META_LEADER_LEASE=on"

// LeaderLeaseFor returns LeaderLease, or nothing for a binary of a release that would refuse the setting.
func LeaderLeaseFor(binary string) []string {
	name, _, _ := strings.Cut(LeaderLease, "=")
	if program, err := os.ReadFile(binary); err == nil && !bytes.Contains(program, []byte(name)) {
		return nil
	}
	return []string{LeaderLease}
}

// maxWarmPasses bounds Warm where the data does not fit in memory.
const maxWarmPasses = 12

// Warm repeats pass until the servers read less than 1 % of its bytes from their drives. One pass
// may not be enough, because a store may bypass the page cache until it sees data read repeatedly.
// pass returns the bytes that it requested and those that came from drives.
func Warm(pass func() (requested, fromDrive int64, err error)) error {
	for i := 1; ; i++ {
		requested, fromDrive, err := pass()
		if err != nil || fromDrive <= requested/100 {
			return err
		}
		if i == maxWarmPasses {
			return fmt.Errorf("after %d passes, reading %d bytes still takes %d from the drives", i, requested, fromDrive)
		}
	}
}
