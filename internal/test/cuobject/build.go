// Package cuobject lets tests send the requests of a client that is built on NVIDIA's libcuobjclient.
// The library registers memory and makes tokens, but sends no requests, so a small driver program
// adds HTTP and the retry rules of real clients.
//
// There are two drivers with one protocol, so that the same cases run on both. The Go driver,
// e2e/internal/tokendriver, needs nothing from NVIDIA and runs in CI. The C++ driver uses the genuine
// library, and only scripts/test-nvidia runs it. None of NVIDIA's files are in this repository.
//
//	build.go   finds the library and compiles the C++ driver
//	client.go  runs a driver; a Client serves one request at a time
//	src/       the C++ driver, and the cufile.json of docs/clients.md
package cuobject

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed src/driver.cpp
var driverSource string

// envAccept is the variable by which a user accepts NVIDIA's licence.
const envAccept = "ACCEPT_NVIDIA_LICENSE"

var (
	errNotInstalled = errors.New("NVIDIA's libcuobjclient is not installed; see make test-nvidia")
	errNotAccepted  = errors.New("NVIDIA's licence has not been accepted; see make test-nvidia")
)

// Build compiles the C++ driver into dir, against the library that scripts/test-nvidia installs,
// and returns the program's path. A library that an earlier run left in the cache is not consent,
// so Build fails unless the user has accepted the licence for this run.
func Build(dir string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("%w (%w)", errNotInstalled, err)
	}
	root := filepath.Join(cache, "objstore-e2e/apps/cuobject/targets/x86_64-linux")
	include, lib := filepath.Join(root, "include"), filepath.Join(root, "lib")
	if _, err := os.Stat(filepath.Join(include, "cuobjclient.h")); errors.Is(err, os.ErrNotExist) {
		return "", errNotInstalled
	}
	if os.Getenv(envAccept) != "yes" {
		return "", errNotAccepted
	}
	program := filepath.Join(dir, "cuobject-driver")
	cmd := exec.Command("c++", "-std=c++17", "-Wall", "-Wextra", "-isystem", include, "-x", "c++", "-",
		"-o", program, "-L", lib, "-Xlinker", "-rpath="+lib, "-lcuobjclient", "-lcurl")
	cmd.Stdin = strings.NewReader(driverSource)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("compile the cuObject driver (scripts/test-tools cuobject installs "+
			"what it needs): %w\n%s", err, out)
	}
	return program, nil
}
