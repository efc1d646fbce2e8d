// Package machine reads the resources that this process may use, from which package config derives default sizes.
// It opens no device and keeps no state. cgroup.go reads the cgroup limits, links.go the RDMA ports,
// baremetal.go looks for a hypervisor, and mounts.go finds file systems that are not mounted.
package machine

import (
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"

	"github.com/klauspost/cpuid/v2"
	"golang.org/x/sys/unix"

	"objstore/internal/config"
	"objstore/internal/verbs"
)

// Read describes this machine for a node with the given number of drives. A cgroup limit or port that /proc and /sys do
// not show to this process is left out.
func Read(drives int) (config.Machine, error) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return config.Machine{}, fmt.Errorf("read the size of RAM: %w", err)
	}
	root := os.DirFS("/")
	m := config.Machine{
		MemoryBytes:    min(int64(info.Totalram)*int64(info.Unit), cgroupMemory(root)),
		AvailableBytes: availableMemory(root),
		MemlockBytes:   MemlockBytes(),
		Cores:          int(min(int64(runtime.GOMAXPROCS(0)), int64(runtime.NumCPU()), cgroupCores(root))),
		Drives:         drives,
		Links:          links(os.DirFS(verbs.SysfsRoot())),
		BareMetal:      isBareMetal(&cpuid.CPU, root),
	}
	return m, nil
}

// MemlockBytes returns how much memory the process may pin, or config.Unlimited.
func MemlockBytes() int64 {
	// ReadMemlock fails without /proc. A node that needs the limit reports that when it pins memory.
	if lock, err := verbs.ReadMemlock(); err == nil && lock.Limit >= 0 && (!lock.Exempt || inUserNamespace(os.DirFS("/"))) {
		return lock.Limit
	}
	return config.Unlimited
}

// availableMemory returns MemAvailable in bytes and at least 1, or 0 if the kernel does not report it.
func availableMemory(root fs.FS) int64 {
	_, value, _ := strings.Cut(readText(root, "proc/meminfo"), "MemAvailable:")
	var kib int64
	if _, err := fmt.Sscan(value, &kib); err != nil {
		return 0
	}
	return max(kib<<10, 1)
}

// inUserNamespace reports whether the process is outside the initial user namespace. CAP_IPC_LOCK lifts RLIMIT_MEMLOCK
// only in the initial one, which maps every user ID to itself.
func inUserNamespace(root fs.FS) bool {
	uidMap, err := fs.ReadFile(root, "proc/self/uid_map")
	return err == nil && strings.Join(strings.Fields(string(uidMap)), " ") != "0 0 4294967295"
}

// readText returns a file's trimmed content, or "" if it cannot be read.
func readText(root fs.FS, name string) string {
	b, err := fs.ReadFile(root, name)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
