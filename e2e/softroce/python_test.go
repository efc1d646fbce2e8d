package softroce

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/internal/test/testcluster"
)

// pythonScript starts the node $1, and then runs the other arguments in python/ as its client.
const pythonScript = `set -e
trap 'tail -n 30 /out/node.log' ERR
mkfs.ext4 -q /dev/vda; mkdir -p /data; mount /dev/vda /data
export AWS_ENDPOINT_URL=http://10.77.0.1:9000 AWS_EC2_METADATA_DISABLED=true \
  AWS_ACCESS_KEY_ID=softroce AWS_SECRET_ACCESS_KEY=softroce-test-secret HOME=/data
OBJ_ROOT_ACCESS_KEY=$AWS_ACCESS_KEY_ID OBJ_ROOT_SECRET_KEY=$AWS_SECRET_ACCESS_KEY \
  OBJ_META_GROUPS=1 OBJ_META_ELECTION_TIMEOUT=4s OBJ_DRIVE_BALLAST_BYTES=4MiB \
  OBJ_DRIVE_RESERVE_BYTES=16MiB OBJ_S3_RDMA_BUFFER_BYTES=32MiB OBJ_S3_RDMA_TIMEOUT=16 \
  OBJ_S3_RDMA_LOCAL=allow "$1" server --s3 10.77.0.1 --admin 10.77.0.1 --internode 10.77.0.1 \
  --gossip 10.77.0.1 --name n1 /data/n1 >/out/node.log 2>&1 & node=$!
until curl -sf -m 60 $AWS_ENDPOINT_URL/-/ready; do kill -0 $node; sleep 2; done
cd python
"${@:2}"
`

// pythonMachine runs a command beside one node on one machine.
func pythonMachine(t *testing.T, command ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), sideLimit+extraLimit)
	defer cancel()
	args := []string{"-s", "-d", fmt.Sprint(s3DiskMiB), "-t", fmt.Sprint(int(sideLimit.Seconds())),
		"-o", filepath.Join(t.TempDir(), "out"), "--", "bash", "-c", pythonScript, "bash", testcluster.MustBinary(t)}
	out, err := machines(ctx, t, root(t), append(args, command...)...)
	if err != nil {
		t.Fatalf("the machine ended with %v:\n%s", err, out)
	}
	t.Logf("%s", out)
}

// cacheBytecode runs Python on the host, which compiles the imported modules much faster than an
// emulated machine would.
func cacheBytecode(t *testing.T, python string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), python, args...)
	cmd.Dir = filepath.Join(root(t), "python")
	testcluster.MustRun(t, cmd)
}

func TestPythonPackageOnARealKernel(t *testing.T) {
	t.Parallel()
	python := testcluster.Python(t, "pytest", "botocore")
	needMachines(t)
	cacheBytecode(t, python, "-m", "pytest", "--collect-only", "tests/softroce")
	// RDMAV_FORK_SAFE calls ibv_fork_init, as NCCL does in a training job.
	pythonMachine(t, "env", "CI=true", "RDMAV_FORK_SAFE=1", python, "-m", "pytest", "-v", "--color=no", "tests/softroce")
}

func TestInstalledPythonPackageMovesATensorByRC(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	needMachines(t)
	installed := testcluster.InstallPythonPackage(t, root(t))
	cacheBytecode(t, installed["wheel"], "-c", "import torch, objstore_rdma, botocore.session")
	const each = `for python; do "$python" -I tests/installed/round_trip.py rc http://10.77.0.1:9001; done`
	pythonMachine(t, "sh", "-ec", each, "sh", installed["wheel"], installed["git"])
}
