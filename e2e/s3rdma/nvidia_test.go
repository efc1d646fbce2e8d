//go:build nvidia

// These tests use files under NVIDIA's licence. Only scripts/test-nvidia runs them.

package s3rdma

import (
	"testing"

	"objstore/internal/test/cuobject"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// TestNVIDIAsClient runs the cases of TestRequestsOfCuObjectClients with the genuine libcuobjclient.
func TestNVIDIAsClient(t *testing.T) {
	program, err := cuobject.Build(t.TempDir())
	must.Succeed(t, err)
	runCuObjectCases(t, program)
}

// TestNVIDIAsCUDAHeader checks the Python package and its emulated CUDA driver against cuda.h.
func TestNVIDIAsCUDAHeader(t *testing.T) {
	python := testcluster.Python(t, "pytest", "botocore", "numpy")
	start(t, 4).runPython(python, "-m pytest -m nvidia tests/unit/test_abi.py tests/cluster/test_preloaded.py")
}
