package s3rdma

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// faultyFabric shows objstore the kernel's view of adapters on a fabric with every fault. The emulated device cannot do
// that: it exists only for libibverbs, while the fabric's counters come from /sys/class and ethtool.
type faultyFabric struct {
	t       *testing.T
	dir     string
	program string // runs objstore in a mount namespace with dir's files at /sys/class and /var/lib
	changes int
}

func newFaultyFabric(t *testing.T) *faultyFabric {
	t.Helper()
	bin := testcluster.MustBinary(t)
	dir := t.TempDir()
	f := &faultyFabric{t: t, dir: dir, program: filepath.Join(dir, "objstore")}
	testcluster.MustRun(t, exec.Command("cc", "-Wall", "-o", filepath.Join(dir, "with-counters"), "testdata/with-counters.c"))
	f.write("objstore", fmt.Sprintf(`#!/usr/bin/env -S unshare --mount sh -e
mount --no-mtab --bind '%[1]s/class' /sys/class
mount --no-mtab --bind '%[1]s/lib' /var/lib
exec '%[1]s/with-counters' '%[2]s' "$@"
`, dir, bin))

	for _, device := range []string{"mlx5_0", "rxe0"} {
		port := "class/infiniband/" + device + "/ports/1/"
		f.write(port+"state", "4: ACTIVE")
		f.write(port+"link_layer", "Ethernet")
		f.write(port+"gids/0", "::ffff:10.77.0.1")
		f.write(port+"gid_attrs/types/0", "RoCE v2")
		f.write(port+"gid_attrs/ndevs/0", "servers")
	}
	f.write("class/net/servers/operstate", "up")
	f.write("class/infiniband/mlx5_0/ports/1/hw_counters/roce_adp_retrans", "0")
	f.write("class/infiniband/mlx5_0/ports/1/hw_counters/duplicate_request", "0")
	f.write("class/infiniband/mlx5_0/ports/1/hw_counters/np_cnp_sent", "0")
	f.write("class/infiniband/mlx5_0/device/numa_node", "0")
	must.Succeed(t, os.Symlink("mlx5_core", filepath.Join(dir, "class/infiniband/mlx5_0/device/driver")))
	f.write("class/infiniband/rxe0/parent", "servers")
	f.write("class/infiniband/rxe0/ports/1/hw_counters/link_downed", "0") // mlx5 counts this on the interface instead
	must.Succeed(t, os.MkdirAll(filepath.Join(dir, "lib/objstore"), 0o700))
	f.worsen()

	out, _ := exec.Command(f.program, "pfc-check", "host", "--lldp", "0", "--state", "/var/lib/objstore").CombinedOutput() // it fails
	if _, err := os.Stat(filepath.Join(dir, "lib/objstore/pfc-check.json")); err != nil {
		t.Fatalf("pfc-check saved no result: %v\n%s", err, out)
	}
	return f
}

// write replaces a file atomically.
func (f *faultyFabric) write(name, text string) {
	f.t.Helper()
	path, next := filepath.Join(f.dir, name), filepath.Join(f.dir, "next")
	must.Succeed(f.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.Succeed(f.t, os.WriteFile(next, []byte(text), 0o700))
	must.Succeed(f.t, os.Rename(next, path))
}

// worsen loses a packet and changes the adapter's firmware.
func (f *faultyFabric) worsen() {
	f.changes++
	f.write("class/infiniband/mlx5_0/ports/1/hw_counters/packet_seq_err", strconv.Itoa(f.changes))
	f.write("class/infiniband/mlx5_0/fw_ver", strconv.Itoa(f.changes))
}

// watch runs pfc-check watch until the test ends, and returns the file of its metrics.
func (f *faultyFabric) watch() string {
	file := filepath.Join(f.dir, "pfc-check.prom")
	startProcess(f.t, exec.Command(f.program, "pfc-check", "watch", "--interval", "1s", "--prometheus", file))
	return file
}

// startProcess runs cmd until the test ends, and logs the end of its output if the test has failed.
func startProcess(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must.Succeed(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s:\n%s", cmd.Path, testcluster.Tail(string(must.ReadFile(t, log.Name()))))
		}
	})
}
