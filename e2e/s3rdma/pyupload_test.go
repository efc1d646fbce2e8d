package s3rdma

import (
	"testing"

	"objstore/internal/test/testcluster"
)

func TestPythonWritesToAReleasedNodeWithoutWriteIDs(t *testing.T) {
	python := testcluster.Python(t, "pytest", "botocore")
	start(t, 1, envBinary+"="+releaseWithoutClosingRead(t)).runPython(python, "-m pytest tests/released")
}
