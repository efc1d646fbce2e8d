package double

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// Namespace returns the attributes that start a process as root of a new network namespace.
// For other users than root, that takes a user namespace too.
func Namespace() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	return attr
}

// probeNamespace checks that this user can create a network namespace and configure it. AppArmor may allow only the first.
func probeNamespace() error {
	cmd := exec.Command("ip", "link", "set", "lo", "up")
	cmd.SysProcAttr = Namespace()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("the emulated device needs iproute2, and root or user namespaces: %w %s", err, bytes.TrimSpace(out))
	}
	return nil
}
