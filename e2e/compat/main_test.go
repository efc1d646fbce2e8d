package compat

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"objstore/internal/verbs/double"
)

// version names a binary. It is also what that binary reports as its version.
type version string

const (
	release version = "7f63dd8"
	current version = "current"
)

// envBinaries is the folder of both binaries. It is set only inside the tests' network namespace.
const envBinaries = "COMPAT_BINARIES"

func (v version) binary() string { return filepath.Join(os.Getenv(envBinaries), string(v)) }

func TestMain(m *testing.M) {
	var err error
	if os.Getenv(envBinaries) == "" {
		err = runIsolated()
	} else if err = run(".", "ip", "link", "set", "lo", "up"); err == nil {
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

// runIsolated builds the binaries, which may download modules, and then runs the tests in a new network namespace. The frozen
// folders record their nodes' addresses, and in the namespace those are always free.
func runIsolated() (err error) {
	dir, err := os.MkdirTemp("", "objstore-compat-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	released, err := buildRelease(dir)
	if err != nil {
		return err
	}
	if err := os.Symlink(released, filepath.Join(dir, string(release))); err != nil {
		return err
	}
	if err := build("../..", current, filepath.Join(dir, string(current))); err != nil {
		return err
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), envBinaries+"="+dir), os.Stdout, os.Stderr
	cmd.SysProcAttr = double.Namespace()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("cannot create a network namespace; run as root or allow user namespaces: %w", err)
	}
	return cmd.Wait()
}

// buildRelease returns the release's binary from the user's cache. On a miss it builds it from git history, in scratch.
func buildRelease(scratch string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = scratch
	}
	binary := filepath.Join(cache, "objstore-release", string(release)+"-"+runtime.GOARCH)
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	// Naming the repository makes git read it even when another user owns the checkout.
	archive := filepath.Join(scratch, "source.tar")
	if err := run("../..", "git", "--git-dir=.git", "archive", "--prefix=source/", "-o", archive, string(release)); err != nil {
		return "", fmt.Errorf("commit %s is needed to build the release; in a shallow clone, run git fetch --unshallow: %w", release, err)
	}
	if err := run(scratch, "tar", "-xf", archive); err != nil {
		return "", err
	}
	partial := fmt.Sprintf("%s.%d", binary, os.Getpid())
	if err := build(filepath.Join(scratch, "source"), release, partial); err != nil {
		return "", err
	}
	return binary, os.Rename(partial, binary)
}

func build(source string, v version, binary string) error {
	return run(source, "env", "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false",
		"go", "build", "-ldflags", "-s -w -X main.version="+string(v), "-o", binary, "./cmd/objstore")
}

func run(dir, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
