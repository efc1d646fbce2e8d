// Package double gives tests an emulated mlx5 adapter below the genuine libibverbs and libmlx5. A preloaded C library
// plays the kernel driver and the hardware, and copies memory between the processes that share a folder, the fabric.
// README.md describes the device syntax, the faults and the limits of the model. No speed measured on it says
// anything about RDMA. The package imports nothing of objstore.
//
//	double.go  Build, Env and fault injection
//	report.go  what the device executed
//	link.go    the byte counts of ports with a limited rate
//	clock.go   the stepped clock of the rate model
//	main.go    Main: runs a package's tests on the device, in a network namespace of their own
//	src/       the device (start at device.h), build.sh and with-device
package double

import (
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed src
var sources embed.FS

// Names of the environment's settings.
const (
	EnvDir     = "RDMA_DOUBLE_DIR"
	EnvDevices = "RDMA_DOUBLE_DEVICES"
	EnvFaults  = "RDMA_DOUBLE_FAULTS" // a file's name: faults of one process instead of everybody's, once it is there

	EnvRDMACore = "RDMA_CORE_LIB" // absolute path of another rdma-core's library folder
)

// ErrNoCompiler: a C compiler or the headers (Debian: gcc, libibverbs-dev) are missing.
var ErrNoCompiler = errors.New("the emulated RDMA device cannot be built (it needs gcc and libibverbs-dev)")

// Build compiles the device into dir, next to its wrapper with-device.
func Build(dir string) error {
	src, err := os.MkdirTemp("", "rdma-double-src-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(src)
	sub, err := fs.Sub(sources, "src")
	if err != nil {
		return err
	}
	if err := os.CopyFS(src, sub); err != nil {
		return err
	}
	if out, err := exec.Command("sh", filepath.Join(src, "build.sh"), dir).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %w\n%s", ErrNoCompiler, err, out)
	}
	return nil
}

// Env is base with what makes a process use the device built in lib, the fabric in dir, and these devices.
func Env(base []string, lib, dir, devices string) []string {
	var out []string
	for _, kv := range base {
		name, _, _ := strings.Cut(kv, "=")
		if name != EnvDir && name != EnvDevices && name != EnvFaults && name != "LD_PRELOAD" && name != "SYSFS_PATH" {
			out = append(out, kv)
		}
	}
	if core := os.Getenv(EnvRDMACore); core != "" {
		out = append(out, "LD_LIBRARY_PATH="+core)
	}
	sysfs := filepath.Join(dir, fmt.Sprintf("sys-%.6x", sha256.Sum256([]byte(devices)))) // the device fills it
	return append(out, "LD_PRELOAD="+filepath.Join(lib, "mlx5-device.so"), "SYSFS_PATH="+sysfs, EnvDir+"="+dir, EnvDevices+"="+devices)
}

// SetFaults replaces the faults of the fabric in dir. Lines: "KIND OP VALUE COUNT [DEVICE[:PORT]]".
func SetFaults(dir string, lines ...string) error { return SetFaultsOf(dir, "faults", lines...) }

// SetFaultsOf replaces the faults in one file, which EnvFaults names to a process.
func SetFaultsOf(dir, name string, lines ...string) error {
	next := filepath.Join(dir, name+".next")
	if err := os.WriteFile(next, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		return err
	}
	return os.Rename(next, filepath.Join(dir, name))
}
