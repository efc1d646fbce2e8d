package double

import (
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/internal/test/testenv"
)

func TestAForkedChildOpensTheDeviceThatItsParentHasOpen(t *testing.T) {
	Need(t)
	testenv.DependOn(t, "testdata/fork.c")
	program := filepath.Join(t.TempDir(), "fork")
	compile := exec.CommandContext(t.Context(), "cc", "-pthread", "-o", program, "testdata/fork.c", "-libverbs")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := withDevice(t.Context(), t.TempDir(), "mlx5_0@10.77.0.1", program).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
