package s3rdma

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/e2e/internal/release"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

func TestPythonWithDirectPlacement(t *testing.T) {
	needPlacementMemory(t)
	python := clusterPython(t, "pytest", "botocore")
	r := newOrderingRig(start(t, 4))
	const placed = `objstore_s3_rdma_direct_bytes_total{path="direct"}`

	r.readKept(python, releasedPythonPath(t, release.V03))
	if n := r.metric(0, placed); n != 0 {
		t.Errorf("storage nodes wrote %.0f bytes to the released package", n)
	}
	r.poll("placement for the current package", func() error {
		r.readKept(python, pythonPath(t))
		if r.metric(0, placed) == 0 {
			return errorf("the gateway sent everything")
		}
		return nil
	})
	r.runPython(python, "-m pytest "+cmp.Or(*pytestArgs, "tests/placement"))
}

// The release declines the first request, because it requires the closing READ. That costs the one
// revocation, so all data arrives under one key.
func TestPythonKeepsItsKeyWithAReleasedNode(t *testing.T) {
	python := testcluster.Python(t, "botocore")
	r := newOrderingRig(start(t, 1, envBinary+"="+releaseWithoutClosingRead(t)))
	if keys := r.readKept(python, pythonPath(t)); keys != 1 {
		t.Errorf("the reads used %d memory keys, expected 1", keys)
	}
}

// readKept runs testdata/kept_reads.py against node 0, and returns how many keys received data.
func (r *orderingRig) readKept(python, path string) int {
	r.t.Helper()
	file := filepath.Join(r.dir, "body")
	r.check(os.WriteFile(file, r.body, 0o600))
	cmd := exec.Command(python, "testdata/kept_reads.py", file, r.key)
	cmd.Env = append(r.pythonEnv(), path)
	runLogged(r.t, cmd)
	all, err := double.Accesses(r.fabric)
	r.check(err)
	keys := map[uint32]bool{}
	for _, a := range all {
		if a.Of == cmd.Process.Pid {
			keys[a.RKey] = true
		}
	}
	return len(keys)
}

// releasedPythonPath is pythonPath for the package of a release.
func releasedPythonPath(t *testing.T, commit string) string {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "release.zip")
	runLogged(t, exec.Command("git", "-C", "../..", "--git-dir=.git", "archive", "-o", archive,
		commit+":python/src"))
	return "PYTHONPATH=" + archive
}
