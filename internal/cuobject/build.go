// Package cuobject lets tests and the RDMA demo use NVIDIA's genuine libcuobjclient. The library
// registers memory and makes tokens, but sends no requests, so a small C++ driver adds libcurl
// and the retry rules of real clients. None of NVIDIA's files are in this repository.
//
//	build.go   finds the library and compiles the driver
//	client.go  runs the driver; a Client serves one request at a time
//	src/       the driver, and the cufile.json of docs/operations/s3-rdma-clients.md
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

// ErrNotInstalled means that the library is missing. Its text says how to install it.
var ErrNotInstalled = errors.New("NVIDIA's libcuobjclient is not installed; " +
	"run scripts/test-tools cuobject && scripts/test-apps-tools cuobject")

// Build compiles the driver into dir, against the library that scripts/test-apps-tools installs.
// It returns the program's path.
func Build(dir string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("%w (%w)", ErrNotInstalled, err)
	}
	root := filepath.Join(cache, "objstore-e2e/apps/cuobject/targets/x86_64-linux")
	include, lib := filepath.Join(root, "include"), filepath.Join(root, "lib")
	if _, err := os.Stat(filepath.Join(include, "cuobjclient.h")); errors.Is(err, os.ErrNotExist) {
		return "", ErrNotInstalled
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
