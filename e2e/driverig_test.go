package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// Faults of the drives of a lan with the option ext4. Each drive's image is beside its mount point.

func imageOf(dir string) string { return dir + ".img" }

func runTool(name string, args ...string) (string, error) {
	out, err := testcluster.CombinedOutput(exec.Command(name, args...))
	return strings.TrimSpace(out), err
}

func (c *lan) tool(name string, args ...string) {
	c.tb.Helper()
	_, err := runTool(name, args...)
	c.must(err)
}

// makeExt4 mounts a new file system at dir.
func (c *lan) makeExt4(dir string) {
	c.tb.Helper()
	if _, err := exec.LookPath("mkfs.ext4"); err != nil || unix.Access("/dev/loop-control", unix.W_OK) != nil {
		testenv.Missing(c.tb, "ext4 drives need root, loop devices and e2fsprogs")
	}
	c.must(os.WriteFile(imageOf(dir), nil, 0o600))
	c.must(os.Truncate(imageOf(dir), cmp.Or(c.options.driveBytes, 1<<30)))
	c.tool("mkfs.ext4", "-q", "-b", "4096", "-m", "0", imageOf(dir))
	c.tool("mount", "-o", "loop,noinit_itable", imageOf(dir), dir)
	c.mounts = append(c.mounts, dir)
}

// setFrozen freezes or thaws a drive. It may be called from any goroutine, but the caller must see
// to the thaw: a process that writes to a frozen file system cannot be killed.
func setFrozen(dir string, frozen bool) error {
	const fiFreeze, fiThaw = 0xc0045877, 0xc0045878
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	var drive, image unix.Stat_t
	if err := errors.Join(unix.Fstat(int(f.Fd()), &drive), unix.Stat(imageOf(dir), &image)); err != nil {
		return err
	}
	if drive.Dev == image.Dev { // the ioctl would freeze the machine's own file system
		return fmt.Errorf("no test drive is mounted at %s", dir)
	}
	if frozen {
		return unix.IoctlSetInt(int(f.Fd()), fiFreeze, 0)
	}
	return unix.IoctlSetInt(int(f.Fd()), fiThaw, 0)
}

// freeze blocks all writes to the drives until thaw is called or the test ends.
func (c *lan) freeze(dirs ...string) (thaw func()) {
	c.tb.Helper()
	var frozen []string
	thaw = sync.OnceFunc(func() {
		for _, dir := range frozen {
			if err := setFrozen(dir, false); err != nil {
				c.tb.Errorf("thaw %s: %v", dir, err)
			}
		}
	})
	c.tb.Cleanup(thaw)
	for _, dir := range dirs {
		c.must(setFrozen(dir, true))
		frozen = append(frozen, dir)
	}
	return thaw
}

// abortDrive aborts a drive's journal, as a controller reset does. Writes fail until a new mount.
func (c *lan) abortDrive(dir string) {
	c.tb.Helper()
	c.tool("mount", "-o", "remount,abort", dir)
}

// unmountDrive is umount --lazy. The node may be running.
func (c *lan) unmountDrive(dir string) {
	c.tb.Helper()
	c.must(unix.Unmount(dir, unix.MNT_DETACH))
}

// mountDrive waits until an unmounted drive is no longer in use, checks it and mounts it.
func (c *lan) mountDrive(dir string) {
	c.tb.Helper()
	c.await("the kernel to release "+dir, func() error {
		device, err := runTool("losetup", "--associated", imageOf(dir))
		if err == nil && device != "" {
			err = errors.New(device)
		}
		return err
	})
	const corrected = 1
	var exit *exec.ExitError
	if _, err := runTool("e2fsck", "-p", imageOf(dir)); !errors.As(err, &exit) || exit.ExitCode() != corrected {
		c.must(err)
	}
	c.tool("mount", "-o", "loop,noinit_itable", imageOf(dir), dir)
}
