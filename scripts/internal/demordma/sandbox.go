package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"objstore/internal/verbs/double"
)

const (
	sandboxVariable = "DEMO_RDMA_SANDBOX" // the sandbox's temporary folder
)

// errReported means that the sandbox has already printed why it failed.
var errReported = errors.New("the demo failed")

// runInSandbox runs this program again in new PID, network and mount namespaces. The end of that process ends everything
// that it started, so only the temporary folder needs cleaning up.
func runInSandbox() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer stop()
	dir, err := os.MkdirTemp("", "objstore-demo-")
	if err != nil {
		return err
	}
	defer func() {
		if ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		if removeErr := os.RemoveAll(dir); removeErr != nil {
			err = removeErr
		}
	}()
	if !filepath.IsAbs(dir) || strings.ContainsAny(dir, " :") {
		return fmt.Errorf("LD_PRELOAD cannot load the device from %q; set TMPDIR to an absolute path without spaces or colons", os.TempDir())
	}
	if err := double.Build(dir); err != nil {
		return err
	}
	cmd, err := startSandbox(ctx, dir, false)
	if errors.Is(err, syscall.EPERM) {
		cmd, err = startSandbox(ctx, dir, true)
	}
	if err != nil {
		return namespaceError(err)
	}
	err = cmd.Wait()
	if cmd.ProcessState.ExitCode() == 1 {
		return errReported
	}
	return err
}

func startSandbox(ctx context.Context, dir string, userNamespace bool) (*exec.Cmd, error) {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(deviceEnv(dir, "mlx5_0@"+clientAddress), sandboxVariable+"="+dir)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWNS,
		Setsid:     true, // Ctrl-C reaches only the parent
		Pdeathsig:  syscall.SIGKILL,
	}
	if userNamespace {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	return cmd, cmd.Start()
}

func namespaceError(err error) error {
	return fmt.Errorf("cannot set up namespaces: %w; run as root (in a container, with --privileged) or allow unprivileged user namespaces", err)
}

// deviceEnv is the environment of a process with emulated adapters. It omits the user's OBJ_ settings and proxies.
func deviceEnv(dir, devices string) []string {
	base := []string{"PATH=" + os.Getenv("PATH"), double.EnvRDMACore + "=" + os.Getenv(double.EnvRDMACore)}
	return double.Env(base, dir, dir, devices)
}

// prepareSandbox mounts /proc and connects this process to a second network namespace for the nodes, because a node
// refuses tokens that name an address of its own host. It returns the command prefix that enters that namespace.
func prepareSandbox() (enter []string, err error) {
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return nil, namespaceError(err)
	}
	if err := syscall.Mount("proc", "/proc", "proc", syscall.MS_NOSUID|syscall.MS_NODEV|syscall.MS_NOEXEC, ""); err != nil {
		return nil, namespaceError(err)
	}
	holder := exec.Command("sleep", "infinity")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if err := holder.Start(); err != nil {
		return nil, namespaceError(err)
	}
	pid := strconv.Itoa(holder.Process.Pid)
	enter = []string{"nsenter", "--target", pid, "--net", "--"}

	return enter, connectNetworks(pid, enter)
}

// checkSpace fails early if dir cannot hold the files with their parity.
func checkSpace(dir string, fileBytes int64) error {
	const nodeBytes = 256 << 20 // metadata, ballast and open segments
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return err
	}
	if need, free := 2*fileBytes+nodeCount*nodeBytes, int64(stat.Bavail)*stat.Bsize; free < need {
		return fmt.Errorf("the nodes need %d MiB, but %s has %d MiB free; name fewer files or set TMPDIR", need>>20, filepath.Dir(dir), free>>20)
	}
	return nil
}
