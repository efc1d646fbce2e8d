package folder

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// MountID identifies one lifetime of a file system's page cache, as "BOOT" or "BOOT/SUPERBLOCK".
//
// The kernel's own mount IDs do not: a bind mount or a new mount namespace has a new ID and the old
// cache, and so has a file system that is mounted again while something still holds it open. But ext4
// and XFS create /sys/fs/TYPE/DEVICE with their superblock, and sysfs does not reuse inode numbers
// within a boot. For other file systems, only a new boot ID proves that the cache is gone.
type MountID string

// Follows reports whether m is certainly not the mount old. What is unknown proves nothing.
func (m MountID) Follows(old MountID) bool {
	boot, super, _ := strings.Cut(string(m), "/")
	oldBoot, oldSuper, _ := strings.Cut(string(old), "/")
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	return differ(boot, oldBoot) || differ(super, oldSuper)
}

// Mount is the file system under a folder. Unknown parts are empty.
type Mount struct {
	ID    MountID
	Point string
}

// NeedsReboot reports whether only a reboot can give the file system a new ID.
func (m Mount) NeedsReboot() bool { return m.Point == "/" || !strings.Contains(string(m.ID), "/") }

// MountOf asks the kernel what dir is on.
func MountOf(dir string) Mount {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // it stays unknown
	m := Mount{ID: MountID(strings.TrimSpace(string(boot)))}
	var own, st unix.Stat_t
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil || unix.Stat(dir, &own) != nil {
		return m
	}
	for dir != filepath.Dir(dir) && unix.Stat(filepath.Dir(dir), &st) == nil && st.Dev == own.Dev {
		dir = filepath.Dir(dir)
	}
	m.Point = dir
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(own.Dev), unix.Minor(own.Dev)))
	if err != nil {
		return m
	}
	for _, kind := range []string{"ext4", "xfs"} {
		if unix.Stat(filepath.Join("/sys/fs", kind, filepath.Base(device)), &st) == nil {
			m.ID += MountID(fmt.Sprint("/", st.Ino))
		}
	}
	return m
}
