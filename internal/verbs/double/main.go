package double

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"objstore/internal/test/testenv"
)

// envSkip tells the tests of a process that has no double why.
const envSkip = "RDMA_DOUBLE_ABSENT"

// Main runs m in a process that has the double loaded with the given devices, in a network namespace of its own whose
// loopback interface has the addresses besides its own. The device is built first. It returns the exit code.
// Where the double or the namespace cannot be had, the tests run without, and Need skips them with the reason.
// With CI=true they fail instead.
func Main(m *testing.M, devices string, addresses ...string) int {
	if os.Getenv(EnvDir) != "" {
		if err := addAddresses(addresses); err != nil {
			fmt.Fprintln(os.Stderr, "double:", err)
			return 1
		}
		return m.Run()
	}
	root, err := os.MkdirTemp("", "rdma-double-")
	if err == nil {
		defer os.RemoveAll(root)
		err = Prepare(filepath.Join(root, "lib"))
	}
	if err == nil {
		err = os.MkdirAll(filepath.Join(root, "fabric"), 0o700)
	}
	if err != nil {
		return Absent(m, err)
	}
	return again(root, devices)
}

// Prepare builds the device into lib, and checks that this user can create a network namespace.
func Prepare(lib string) error {
	if err := Build(lib); err != nil {
		return err
	}
	return probeNamespace()
}

// Absent runs m without the device, so that Need skips with the reason. With CI=true it fails.
func Absent(m *testing.M, reason error) int {
	if testenv.Strict() {
		fmt.Fprintln(os.Stderr, "double: CI requires the emulated device:", reason)
		return 1
	}
	if os.Setenv(envSkip, reason.Error()) != nil {
		return 1
	}
	return m.Run()
}

// again runs this program once more with the double.
func again(root, devices string) int {
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = Env(os.Environ(), filepath.Join(root, "lib"), filepath.Join(root, "fabric"), devices)
	cmd.SysProcAttr = Namespace()
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT)
	defer signal.Stop(interrupts)
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(os.Stderr, "double:", err)
		return 1
	}
	go func() {
		for s := range interrupts {
			_ = cmd.Process.Signal(s) // it may have ended
		}
	}()
	defer close(interrupts)
	if err := cmd.Wait(); err != nil {
		if code := cmd.ProcessState.ExitCode(); code > 0 {
			return code
		}
		fmt.Fprintln(os.Stderr, "double:", err)
		return 1
	}
	return 0
}

func addAddresses(addresses []string) error {
	run := func(args ...string) error {
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %v: %w: %s", args, err, out)
		}
		return nil
	}
	if err := run("link", "set", "lo", "up"); err != nil {
		return err
	}
	for _, a := range addresses {
		if err := run("addr", "replace", a, "dev", "lo"); err != nil { // a fuzzing worker finds it there already
			return err
		}
	}
	return nil
}

// Need skips a test whose process has no double, and returns its folder.
func Need(t testing.TB) string {
	t.Helper()
	if why := os.Getenv(envSkip); why != "" {
		testenv.Missing(t, "%s", why)
	}
	dir := os.Getenv(EnvDir)
	if dir == "" {
		t.Fatal("the package's TestMain does not call double.Main")
	}
	return dir
}

// Lib is the folder of the device that this process uses.
func Lib() string { return filepath.Dir(os.Getenv("LD_PRELOAD")) }
