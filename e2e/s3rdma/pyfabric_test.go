package s3rdma

import (
	"os/exec"
	"testing"

	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

const roundTripOnEachDevice = `
import itertools, os, sys
from objstore_rdma import Client
for device, transport in itertools.product(sys.argv[1:], ["dc", "rc"]):
    print(device, transport, flush=True)
    with Client(devices=device, transport=transport, pkey=0x12, require_rdma=True) as client:
        sent, received = os.urandom(300_000), bytearray(300_000)
        client.create_bucket("fabrics")
        client.put_from("fabrics", "key", sent)
        client.get_into("fabrics", "key", received)
        assert received == sent
        assert getattr(client.stats(), transport + "_bytes") == 600_000, client.stats()
`

func TestPythonOverInfiniBandAndIPv6(t *testing.T) {
	python := testcluster.Python(t, "botocore")
	c := start(t, 1, double.EnvDevices+"=mlx5_0@fd00::1,mlx5_1@/lid=1/pkeys=0x7fff+0x8012",
		"OBJ_S3_RDMA_INFINIBAND=trusted", "OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS=fd00::/64,10.77.0.0/24")
	const devices = "ipv6@fd00::10,physical@/lid=7/pkeys=0x8001+0x8012,virtual@/lid=8/pkeys=0x0012/grh"
	cmd := exec.CommandContext(t.Context(), python, "-c", roundTripOnEachDevice, "ipv6", "physical", "virtual")
	cmd.Env = append(double.Env(c.pythonEnv(), double.Lib(), c.fabric, devices), "PYTHONPATH="+pythonDir+"/src")
	testcluster.MustRun(t, cmd)
}
