package s3rdma

import (
	"cmp"
	"testing"

	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

// The node serves RoCE and InfiniBand in a lossless class, and times out as real firmware does.
func TestPythonFindsItsPortsAndTheirClass(t *testing.T) {
	python := testcluster.Python(t, "pytest", "botocore")
	c := start(t, 1, double.EnvDevices+"=mlx5_0@10.77.0.1/firmware,mlx5_1@/lid=1/firmware",
		"OBJ_S3_RDMA_INFINIBAND=trusted", "OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS=10.77.0.0/24",
		"OBJ_S3_RDMA_TRAFFIC_CLASS=106", "OBJ_S3_RDMA_SERVICE_LEVEL=3")
	c.runPython(python, "-m pytest "+cmp.Or(*pytestArgs, "tests/ports"))
}
