package apps

import (
	"flag"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/cmd/objstore/devcluster"
)

var binary = flag.String("binary", "", "objstore binary to test (default: build one)")

// startCluster runs `objstore dev` until the test ends.
func startCluster(t *testing.T) *devcluster.State {
	bin, dir := *binary, t.TempDir()
	if bin == "" {
		bin = filepath.Join(t.TempDir(), "objstore")
		if out, err := exec.Command("go", "build", "-o", bin, "objstore/cmd/objstore").CombinedOutput(); err != nil {
			t.Fatalf("go build: %v\n%s", err, out)
		}
	}
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := filepath.Glob(filepath.Join(dir, "*", "log"))
			for _, path := range logs {
				log, _ := os.ReadFile(path)
				t.Logf("%s:\n%s", path, log[max(0, len(log)-3000):])
			}
		}
	})
	// The loopback address contains the process ID (at most 22 bits), so concurrent runs do not compete for ports.
	pid := os.Getpid()
	host := netip.AddrFrom4([4]byte{127, 64 | byte(pid>>16), byte(pid >> 8), byte(pid)})
	cmd := exec.Command(bin, "dev", "--dir", dir, "--host", host.String(), "--base-port", "18600")
	// Presigned requests and curl do not retry, so the server must outwait an overloaded machine.
	cmd.Env = []string{"OBJ_RETRY_DEADLINE=1m"}
	var state *devcluster.State
	startDaemon(t, cmd, func() (err error) {
		state, err = devcluster.ReadState(dir)
		return err
	})
	return state
}
