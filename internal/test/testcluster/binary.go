package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// EnvBinary names a prebuilt objstore binary to test.
const EnvBinary = "E2E_BINARY"

// Binary returns the objstore binary under test. Unless EnvBinary names one, the first call builds
// it and sets EnvBinary for this process and its children.
func Binary() (string, error) {
	if binary := os.Getenv(EnvBinary); binary != "" {
		return binary, nil
	}
	binary, err := Build("objstore/cmd/objstore")
	if err != nil {
		return "", err
	}
	return binary, os.Setenv(EnvBinary, binary)
}

// Build builds a command of this module as releases are built, into the checkout's bin/e2e. A
// binary that is up to date is not linked again.
func Build(pkg string) (string, error) {
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find the checkout: %w", err)
	}
	dir := filepath.Join(filepath.Dir(strings.TrimSpace(string(module))), "bin", "e2e")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // nothing is written
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", dir, err)
	}
	binary := filepath.Join(dir, path.Base(pkg))
	return binary, GoBuild("-o", binary, pkg)
}

// GoBuild runs go build with the flags of a release, which all tests share in the build cache.
func GoBuild(args ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w"}, args...)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
