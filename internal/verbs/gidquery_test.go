package verbs

import (
	"os"
	"os/exec"
	"testing"

	"objstore/internal/verbs/double"
)

// The test runs itself again in a process that has the genuine library over the emulated device.
func TestAHugeGIDTableCanBeQueried(t *testing.T) {
	if !built {
		t.Skip("built without RDMA")
	}
	if os.Getenv(double.EnvDir) == "" {
		lib := t.TempDir()
		if err := double.Build(lib); err != nil {
			t.Skip(err)
		}
		child := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
		child.Env = double.Env(os.Environ(), lib, t.TempDir(), "mlx5_0@127.0.0.1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	d := must(must(Load())(t).Open("mlx5_0"))(t)
	closeLater(t, d)
	if table, err := d.gidTable(Port{Number: 1, GIDs: 4096}); err != nil || len(table) != 4 {
		t.Errorf("%v, %v, expected 4 entries", table, err)
	}
}
