package compat

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"objstore/e2e/internal/release"
	"objstore/internal/format"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// version names a binary. A release is named by its commit, which its binary also reports as its version.
type version string

const (
	release01 version = release.V01
	release02 version = release.V02
	release03 version = release.V03
	release04 version = release.V04
	release05 version = release.V05
	current   version = "current"
)

// binaries is filled by TestMain.
var binaries = map[version]string{}

func (v version) binary() string { return binaries[v] }

// level returns the newest format level that the version supports.
func (v version) level() uint32 {
	return map[version]uint32{release01: 1, release02: 2, release03: 3, release04: 4, release05: 5, current: format.Newest}[v]
}

// findBinaries builds those that are missing.
func findBinaries() (err error) {
	if binaries[current], err = testcluster.Binary(); err != nil {
		return err
	}
	for _, v := range []version{release01, release02, release03, release04, release05} {
		if binaries[v], err = release.Binary(string(v)); err != nil {
			return err
		}
	}
	return nil
}

// TestMain gives each test a network namespace, because the frozen folders record their nodes' addresses.
func TestMain(m *testing.M) {
	if !testenv.E2E() {
		os.Exit(m.Run())
	}
	if err := findBinaries(); err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
	if testcluster.Isolated() {
		os.Exit(m.Run())
	}
	if flag.Lookup("test.bench").Value.String() != "" { // benchmarks reserve their own addresses; pass -run '^$'
		os.Exit(m.Run())
	}
	os.Exit(testcluster.RunIsolated(nil))
}

// eachRelease runs a test against release 0.3, and in a soak run against the others too. CI takes 0.3 because
// it makes this version use more of the older formats and messages than later releases do.
func eachRelease(t *testing.T, test func(t *testing.T, old version)) {
	testenv.RequireE2E(t)
	t.Run("0.5", func(t *testing.T) {
		testcluster.Soak(t) // CI has the rolling upgrade from it
		test(t, release05)
	})
	t.Run("0.4", func(t *testing.T) {
		testcluster.Soak(t) // CI has the rolling upgrade from it
		test(t, release04)
	})
	t.Run("0.3", func(t *testing.T) { test(t, release03) })
	t.Run("0.2", func(t *testing.T) {
		testcluster.Soak(t)
		test(t, release02)
	})
	t.Run("0.1", func(t *testing.T) {
		testcluster.Soak(t)
		test(t, release01)
	})
}
