package compat

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"objstore/internal/testcluster"
)

// version names a binary. A release is named by its commit, which its binary also reports as its version.
type version string

const (
	release01 version = "7f63dd8" // format level 1
	release02 version = "3d6fd0b" // format level 2
	current   version = "current"
)

func (v version) binary() string {
	if v == current {
		return os.Getenv(testcluster.EnvBinary)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = filepath.Join(filepath.Dir(os.Getenv(testcluster.EnvBinary)), "cache")
	}
	return filepath.Join(cache, "objstore-release", string(v)+"-"+runtime.GOARCH)
}

// TestMain gives each test a network namespace, because the frozen folders record their nodes' addresses.
func TestMain(m *testing.M) {
	if testcluster.Isolated() {
		os.Exit(m.Run())
	}
	_, err := testcluster.Binary()
	if err == nil {
		err = errors.Join(release01.build(), release02.build())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
	if flag.Parse(); flag.Lookup("test.bench").Value.String() != "" { // benchmarks reserve their own addresses; pass -run '^$'
		os.Exit(m.Run())
	}
	os.Exit(testcluster.RunIsolated(nil))
}

// build builds a release from git history, unless its binary is in the cache.
func (v version) build() (err error) {
	if _, err := os.Stat(v.binary()); err == nil {
		return nil
	}
	source, err := os.MkdirTemp("", "objstore-release-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(source)) }()
	// Naming the repository makes git read it even when another user owns the checkout.
	archive := filepath.Join(source, "source.tar")
	if err := run("../..", "git", "--git-dir=.git", "archive", "-o", archive, string(v)); err != nil {
		return fmt.Errorf("commit %s is needed to build the release; in a shallow clone, run git fetch --unshallow: %w", v, err)
	}
	if err := run(source, "tar", "-xf", archive); err != nil {
		return err
	}
	partial := fmt.Sprintf("%s.%d", v.binary(), os.Getpid())
	if err := run(source, "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-buildvcs=false",
		"-ldflags", "-s -w -X main.version="+string(v), "-o", partial, "./cmd/objstore"); err != nil {
		return err
	}
	return os.Rename(partial, v.binary())
}

// eachRelease runs a test against the last release, and in a soak run against the first one too.
func eachRelease(t *testing.T, test func(t *testing.T, old version)) {
	t.Run("0.2", func(t *testing.T) { test(t, release02) })
	t.Run("0.1", func(t *testing.T) {
		testcluster.Soak(t)
		test(t, release01)
	})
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
