// Package release builds the objstore binaries of past releases from git history, for tests of compatibility. A binary is
// built once and saved in the user's cache folder. Any number of goroutines and processes may ask for it at once.
package release

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// The commits of the releases. A release's binary reports its commit as its version. CI builds only
// Last. The older ones name frozen data, and only soak tests and benchmarks run them.
const (
	V01 = "7f63dd8"  // format level 1
	V02 = "3d6fd0b"  // format level 2
	V03 = "d34572a"  // format level 3
	V04 = "b605a832" // format level 4
	V05 = "bc198492" // format level 5
	V06 = "a373fdee" // format level 5

	// Last is the only release whose nodes and clients must work with this version.
	Last = V06
)

// Binary returns the path of a release's binary, and builds it if it is not in the cache. The build may download modules,
// so a package that uses testcluster.RunIsolated calls Binary in TestMain first.
func Binary(commit string) (string, error) {
	dir, err := cacheDir()
	if err != nil {
		return "", err
	}
	binary := filepath.Join(dir, commit+"-"+runtime.GOARCH)
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	lock, err := os.OpenFile(binary+".lock", os.O_CREATE|os.O_RDONLY, 0o644)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // nothing is written
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	if _, err := os.Stat(binary); err == nil { // built by the previous holder of the lock
		return binary, nil
	}
	if err := build(commit, binary+".partial"); err != nil {
		return "", fmt.Errorf("build release %s: %w", commit, err)
	}
	return binary, os.Rename(binary+".partial", binary)
}

// MustBinary is Binary for a test. It ends the test unless process tests are turned on.
func MustBinary(tb testing.TB, commit string) string {
	tb.Helper()
	testenv.RequireE2E(tb)
	binary, err := Binary(commit)
	if err != nil {
		tb.Fatal(err)
	}
	return binary
}

// cacheDir creates the folder of the binaries. Without a home folder, it is beside the binary under test.
func cacheDir() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		current, err := testcluster.Binary()
		if err != nil {
			return "", err
		}
		cache = filepath.Join(filepath.Dir(current), "cache")
	}
	dir := filepath.Join(cache, "objstore-release")
	return dir, os.MkdirAll(dir, 0o755)
}

// build inherits GOFLAGS, so packages that have not changed since the release come from the build cache.
func build(commit, binary string) (err error) {
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return fmt.Errorf("find the checkout: %w", err)
	}
	source, err := os.MkdirTemp("", "objstore-release-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(source)) }()
	// Naming the repository makes git read it even when another user owns the checkout.
	checkout, archive := filepath.Dir(strings.TrimSpace(string(module))), filepath.Join(source, "source.tar")
	if err := run("git", "-C", checkout, "--git-dir=.git", "archive", "-o", archive, commit); err != nil {
		return fmt.Errorf("read the commit (in a shallow clone, run git fetch --unshallow): %w", err)
	}
	if err := run("tar", "--no-same-owner", "-xf", archive, "-C", source); err != nil {
		return err
	}
	return run("env", "CGO_ENABLED=0", "GOGC=400", "go", "build", "-C", source, "-trimpath", "-buildvcs=false",
		"-ldflags", "-s -w -X main.version="+commit, "-o", binary, "./cmd/objstore")
}

func run(program string, args ...string) error {
	cmd := exec.Command(program, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
