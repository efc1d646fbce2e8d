package s3rdma

import (
	"cmp"
	"os/exec"
	"testing"

	"objstore/internal/test/testcluster"
)

func TestPythonTraining(t *testing.T) {
	testcluster.Soak(t)
	python := installForTraining(t)
	start(t, 4).runTraining(python, "tests/training")
}

// TestPythonStacks runs Ray, MLflow and the other programs of docs/training.md, which need another environment.
func TestPythonStacks(t *testing.T) {
	testcluster.Soak(t)
	python := testcluster.InstallPythonWheel(t, "../..", "pytest", "s3fs", "ray", "mlflow", "polars", "deltalake")
	start(t, 4).runTraining(python, "tests/training/test_stacks.py", "OBJSTORE_RDMA=auto")
}

func installForTraining(t *testing.T) (python string) {
	t.Helper()
	return testcluster.InstallPythonWheel(t, "../..", "pytest", "s3fs", "lightning", "datasets", "transformers")
}

// runTraining runs pytest on the installed package. The sources are not on Python's path.
func (c *cluster) runTraining(python, args string, env ...string) {
	c.t.Helper()
	cmd := exec.Command("sh", "-c", `exec "$0" -m pytest -o pythonpath=tests `+cmp.Or(*pytestArgs, args), python)
	cmd.Dir = pythonDir
	cmd.Env = append(c.pythonEnv(), "PYTHONPATH=", "E2E_CLUSTER="+c.serveControl(),
		"E2E_BINARY="+c.bin, "HF_HUB_OFFLINE=1", "HF_HOME="+c.t.TempDir())
	cmd.Env = append(cmd.Env, env...)
	runLogged(c.t, cmd)
}
