package s3rdma

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestPythonWithDirectPlacement(t *testing.T) {
	needPlacementMemory(t)
	python := clusterPython(t, "pytest", "botocore")
	r := newOrderingRig(start(t, 4))
	const placed = `objstore_s3_rdma_direct_bytes_total{path="direct"}`

	r.poll("direct placement", func() error {
		r.readKept(python)
		if r.metric(0, placed) == 0 {
			return errorf("the gateway sent everything")
		}
		return nil
	})
	r.runPython(python, "-m pytest "+cmp.Or(*pytestArgs, "tests/placement"))
}

// readKept runs testdata/kept_reads.py against node 0.
func (r *orderingRig) readKept(python string) {
	r.t.Helper()
	file := filepath.Join(r.dir, "body")
	r.check(os.WriteFile(file, r.body, 0o600))
	cmd := exec.Command(python, "testdata/kept_reads.py", file, r.key)
	cmd.Env = append(r.pythonEnv(), pythonPath(r.t))
	runLogged(r.t, cmd)
}
