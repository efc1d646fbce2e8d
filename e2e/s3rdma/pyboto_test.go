package s3rdma

import (
	"cmp"
	"testing"

	"objstore/internal/test/testcluster"
)

// TestPythonBoto3 runs python/tests/boto with the oldest boto3 that we support, and with the pinned
// one under the version number of a distant release.
func TestPythonBoto3(t *testing.T) {
	marks := testcluster.SoakSize("not https and not soak", "not https")
	start(t, 4).runWithEachBoto3(marks)
}

func TestPythonBoto3OverHTTPS(t *testing.T) {
	c, _ := startForEncryption(t)
	marks := testcluster.SoakSize("https and not soak", "https")
	c.runWithEachBoto3(marks, "E2E_TLS_KEY="+c.tls.KeyFile)
}

func (c *cluster) runWithEachBoto3(marks string, env ...string) {
	c.t.Helper()
	args := cmp.Or(*pytestArgs, "tests/boto -m '"+marks+"'")
	system := testcluster.Python(c.t, "pytest", "boto3")
	pinned := testcluster.Python(c.t, "pytest", "boto3", "awscrt", "s3fs")
	c.runPython(pinned, "-m pytest "+args, append(env, "E2E_BOTO3_VERSION=99.0.0")...)
	if system != pinned { // E2E_PYTHON selects one for both
		c.runPython(system, "-m pytest "+args, env...)
	}
}
