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
	release06 version = release.V06
	previous  version = release.Last
	current   version = "current"
)

// binaries is filled by TestMain.
var binaries = map[version]string{}

func (v version) binary() string { return binaries[v] }

// level returns the newest format level that the version supports.
func (v version) level() uint32 {
	return map[version]uint32{release01: 1, release02: 2, release03: 3, release04: 4, release05: 5, release06: 5, current: format.Newest}[v]
}

// findBinaries builds those that are missing. Only soak tests run the releases below the serving level.
func findBinaries() (err error) {
	if binaries[current], err = testcluster.Binary(); err != nil {
		return err
	}
	for _, v := range testcluster.SoakSize([]version{previous}, []version{previous, release04, release03, release02, release01}) {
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
