package s3rdma

import (
	"cmp"
	"encoding/json"
	"os"
	"slices"
	"testing"

	"objstore/e2e/internal/release"
	"objstore/internal/test/testcluster"
)

// eightPlusFour has the defaults that decide a shard's path. The long grace only makes sure that no shard is missing.
// The pool is given, because each node would otherwise size its own for the whole machine.
func eightPlusFour(pool string) []string {
	return []string{"OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_TRAFFIC_CLASS=104", "OBJ_GET_CACHE_BYTES=auto",
		"OBJ_PUT_GRACE=10s", "OBJ_DRIVE_SEGMENT_BYTES=16MiB", "OBJ_RDMA_POOL_BYTES=" + pool, "OBJ_S3_RDMA_BUFFER_BYTES=32MiB"}
}

//test:alone because a node that starves makes the others fall back to TCP
func TestPythonCheckpointsTakeTheFastPathAtEightPlusFour(t *testing.T) {
	needPlacementMemory(t)
	python := testcluster.Python(t, "pytest", "botocore", "torch")
	start(t, 12, eightPlusFour("128MiB")...).runPython(python, "-m pytest -rP --show-capture=stdout "+cmp.Or(*pytestArgs, "tests/wide"))
}

// runBesideRelease runs a script on twelve nodes. E2E_RELEASED_ENV is the environment for the package of release 0.5
// and twelve nodes of that release.
func runBesideRelease(t *testing.T, python, script string, settings []string) {
	needPlacementMemory(t)
	binary := release.MustBinary(t, release.V05)
	c := start(t, 12, settings...)
	released := c.startAnother(12, 40, func(int) []string {
		return slices.Concat(settings, []string{envBinary + "=" + binary})
	})
	path := releasedPythonPath(t, release.V05) + string(os.PathListSeparator) + "tests"
	env, err := json.Marshal(append(released.pythonEnv(), path, "E2E_CLUSTER="+released.serveControl()))
	c.check(err)
	c.runPython(python, script, "E2E_RELEASED_ENV="+string(env))
}
