package s3rdma

import (
	"fmt"

	"golang.org/x/sys/unix"

	"objstore/internal/base/machine"
	"objstore/internal/config"
	s3rc "objstore/s3/rdma/rc"
)

// An RC connection takes up to about 100 KiB, partly pinned, and two file descriptors. The machine must
// have this much for each, so that all of them use under 3 % of its memory and 1/32 of the open files.
const (
	memoryPerConnection = 4 << 20
	filesPerConnection  = 64
	maxConnections      = 16384
)

func readConnectionLimit() (int, error) {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return 0, fmt.Errorf("read the limit of open files: %w", err)
	}
	m, err := machine.Read(0)
	return connectionLimit(m, files.Cur), err
}

// connectionLimit returns how many RC connections a node on this machine accepts.
func connectionLimit(m config.Machine, openFiles uint64) int {
	if m.MemlockBytes != config.Unlimited { // the derived sizes leave no room to pin more queues
		return s3rc.DefaultLimit
	}
	fit := min(uint64(m.MemoryBytes)/memoryPerConnection, openFiles/filesPerConnection, maxConnections)
	return max(int(fit), s3rc.DefaultLimit)
}
