package s3rdma

import (
	"cmp"
	"testing"

	"objstore/internal/test/testcluster"
)

// TestPythonBoto3 runs python/tests/boto with the oldest boto3 that we support, and with the pinned
// one under the version number of a distant release. CI has each version and each scheme once.
func TestPythonBoto3(t *testing.T) {
	c := start(t, 4)
	c.runBoto3(pinnedBoto3(t), "not https", distantBoto3)
	if testcluster.SoakSize(false, true) {
		c.runBoto3(oldestBoto3(t), "not https")
	}
}

func TestPythonBoto3OverHTTPS(t *testing.T) {
	c, _ := startForEncryption(t)
	key := "E2E_TLS_KEY=" + c.tls.KeyFile
	c.runBoto3(oldestBoto3(t), "https", key)
	if testcluster.SoakSize(false, true) {
		c.runBoto3(pinnedBoto3(t), "https", key, distantBoto3)
	}
}

const distantBoto3 = "E2E_BOTO3_VERSION=99.0.0"

func oldestBoto3(t *testing.T) string { return testcluster.Python(t, "pytest", "boto3") }

func pinnedBoto3(t *testing.T) string {
	return testcluster.Python(t, "pytest", "boto3", "awscrt", "s3fs")
}

func (c *cluster) runBoto3(python, marks string, env ...string) {
	c.t.Helper()
	c.runPython(python, "-m pytest "+cmp.Or(*pytestArgs, "tests/boto -m '"+marks+"'"), env...)
}
