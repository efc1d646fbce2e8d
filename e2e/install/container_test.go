package install

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

// container is a running system with systemd as process 1.
type container struct {
	*testing.T
	pid string // of systemd, on the host
}

// require skips the test because of err, or fails it in CI.
func require(t *testing.T, err error) {
	t.Helper()
	if err == nil {
		return
	}
	testenv.Missing(t, "%v", err)
}

func requirePrograms(t *testing.T, names ...string) {
	t.Helper()
	testenv.RequireE2E(t)
	for _, name := range names {
		testenv.Program(t, name)
	}
}

func requireContainers(t *testing.T) {
	t.Helper()
	testenv.RequireE2E(t)
	if os.Geteuid() != 0 {
		require(t, fmt.Errorf("a container needs root: %w", fs.ErrPermission))
	}
	requirePrograms(t, "/lib/systemd/systemd", "systemd-sysusers", "dpkg", "curl", "ip", "unshare", "nsenter")
}

// newCgroup creates a cgroup below the test's own, and removes it and its descendants when the test ends.
func newCgroup(t *testing.T) string {
	t.Helper()
	parent, err := shell(t.Context(), ".", `mount=$(findmnt -fno TARGET -t cgroup2); echo "$mount$(sed -n s/^0:://p /proc/self/cgroup)"`)
	require(t, err)
	dir, err := os.MkdirTemp(parent, "objstore-test-")
	require(t, err)
	t.Cleanup(func() {
		testwait.Await(t, "the cgroup to be removed", func() error { // a cgroup is busy until its killed processes are gone
			_, err := shell(context.Background(), ".", `find "$1" -depth -type d -delete`, dir)
			return err
		})
	})
	return dir
}

// boot starts a container that sees the folder files as /srv. It has the ordinary user alice.
func boot(t *testing.T, files string) *container {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "boot.log"))
	must.Succeed(t, err)
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), "sh", "testdata/container.sh", t.TempDir(), newCgroup(t), files)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: true, Unshareflags: syscall.CLONE_NEWNS,
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWIPC | syscall.CLONE_NEWUTS}
	require(t, cmd.Start())
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // it is killed when the test ends
		close(exited)
	}()
	t.Cleanup(func() { <-exited })

	c := &container{t, fmt.Sprint(cmd.Process.Pid)}
	testwait.Await(t, "the container to boot", func() error {
		select {
		case <-exited:
			text, _ := os.ReadFile(log.Name())
			require(t, fmt.Errorf("the container did not boot: %s", text))
		default:
		}
		// Until then the process may still have the host's root.
		if name, _ := os.ReadFile("/proc/" + c.pid + "/comm"); string(name) != "systemd\n" {
			return fmt.Errorf("process 1 is still %q", name)
		}
		_, err := c.try("systemctl is-active multi-user.target")
		return err
	})
	c.run(`systemd-sysusers --inline 'u alice - - /home/alice' && install -d -o alice /home/alice`)
	// There is no journal.
	c.run(`mkdir /etc/systemd/system/service.d
		printf '[Service]\nStandardOutput=append:/var/log/service.log\n' >/etc/systemd/system/service.d/log.conf`)
	return c
}

// try runs a shell script as root in the container, and returns its output.
func (c *container) try(script string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.Context(), patience.Limit)
	defer cancel()
	return output(exec.CommandContext(ctx, "nsenter", slices.Concat([]string{"--target", c.pid, "--all",
		"env", "-i", "PATH=/usr/local/bin:/usr/bin:/usr/sbin", "sh", "-ec", script, "sh"}, args)...))
}

// run is try for a script that must succeed.
func (c *container) run(script string, args ...string) string {
	c.Helper()
	out, err := c.try(script, args...)
	if err != nil {
		c.fail(err)
	}
	return out
}

// runAs runs a script as an unprivileged user, in that user's home folder if there is one.
func (c *container) runAs(user, script string) string {
	c.Helper()
	return c.run(`export HOME=/home/$1; cd "$HOME" 2>/dev/null || cd /
		exec setpriv --reuid="$1" --regid="$1" --init-groups sh -ec "$2"`, user, script)
}

// expect checks the output of a script.
func (c *container) expect(script, want string) {
	c.Helper()
	if got := c.run(script); got != want {
		c.fail(fmt.Errorf("%s: got %q, want %q", script, got, want))
	}
}

// await repeats a script until it succeeds.
func (c *container) await(script string) {
	c.Helper()
	testwait.Await(c.T, script, func() error {
		_, err := c.try(script)
		return err
	})
}

func (c *container) fail(err error) {
	c.Helper()
	log, _ := c.try("tail -n 30 /var/log/service.log")
	c.Fatalf("%v\nlog of the services:\n%s", err, log)
}

// shell runs a script on the host.
func shell(ctx context.Context, dir, script string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir = dir
	// Neither an outer make nor the caller's shell may choose where files are installed.
	cmd.Env = append(testenv.Environ(), "MAKEFLAGS=", "PREFIX=", "DESTDIR=", "SYSCONFDIR=", "ZSHDIR=")
	return output(cmd)
}

// mustShell is shell for a script that must succeed.
func mustShell(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	testenv.RequireE2E(t)
	out, err := shell(t.Context(), dir, script, args...)
	must.Succeed(t, err)
	return out
}

func output(cmd *exec.Cmd) (string, error) {
	cmd.WaitDelay = time.Second
	out, err := testcluster.CombinedOutput(cmd)
	return strings.TrimSpace(out), err
}
