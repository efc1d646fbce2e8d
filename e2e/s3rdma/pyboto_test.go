package s3rdma

import (
	"cmp"
	"testing"

	"objstore/internal/test/testcluster"
)

// TestPythonBoto3 runs python/tests/boto with the oldest and the newest boto3 that the package knows.
func TestPythonBoto3(t *testing.T) {
	start(t, 4).runWithEachBoto3(cmp.Or(*pytestArgs, "tests/boto -m 'not https'"))
}

func TestPythonBoto3OverHTTPS(t *testing.T) {
	c, _ := startForEncryption(t)
	c.runWithEachBoto3(cmp.Or(*pytestArgs, "tests/boto -m https"), "E2E_TLS_KEY="+c.tls.KeyFile)
}

func (c *cluster) runWithEachBoto3(args string, env ...string) {
	c.t.Helper()
	system := testcluster.Python(c.t, "pytest", "boto3")
	pinned := testcluster.Python(c.t, "pytest", "boto3", "awscrt", "s3fs")
	c.runPython(pinned, "-m pytest "+args, env...)
	if system != pinned { // E2E_PYTHON selects one for both
		c.runPython(system, "-m pytest "+args, env...)
	}
}
