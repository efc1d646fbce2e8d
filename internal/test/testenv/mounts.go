package testenv

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// envPrivateMounts marks a process that PrivateMounts has started.
const envPrivateMounts = "TESTENV_PRIVATE_MOUNTS"

// PrivateMounts starts this program again in a mount namespace of its own. It is for the TestMain
// of a package whose tests mount; a process test uses testcluster.Isolate instead.
//
// A new mount namespace, such as that of a container, gets a copy of every mount that its creator
// sees. The copy keeps a file system alive after the test has unmounted it, so mounting it again
// after a simulated power loss fails. No other process sees a private mount, and it ends with the test.
//
// PrivateMounts returns in the new process, or at once if this user may not mount.
func PrivateMounts() error {
	if os.Getenv(envPrivateMounts) != "" {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	// Only the calling thread enters the namespace, so it must be the one that executes the program.
	runtime.LockOSThread()
	if unix.Unshare(unix.CLONE_NEWNS) != nil {
		runtime.UnlockOSThread()
		return nil //nolint:nilerr // the tests that mount will be refused too, and say so
	}
	// This fails only where AppArmor forbids all mounts, or in a chroot, whose root is no mount point.
	_ = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	err = unix.Exec(program, os.Args, append(os.Environ(), envPrivateMounts+"=1"))
	return fmt.Errorf("execute %s in a new mount namespace: %w", program, err)
}
