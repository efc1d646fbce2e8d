package s3rdma

import (
	"cmp"
	"encoding/json"
	"os"
	"slices"
	"strings"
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
	testcluster.Soak(t)
	needPlacementMemory(t)
	python := testcluster.Python(t, "pytest", "botocore", "torch")
	start(t, 12, eightPlusFour("128MiB")...).runPython(python, "-m pytest -rP --show-capture=stdout "+cmp.Or(*pytestArgs, "tests/wide"))
}

// Saved checkpoints outlive the package that wrote them, so this also takes an earlier one.
func TestPythonLoadsTheCheckpointsOfReleases(t *testing.T) {
	python := testcluster.Python(t, "pytest", "torch")
	c := start(t, 1)
	for _, commit := range []string{release.V05, release.Last} {
		released := strings.Replace(releasedPythonPath(t, commit), "PYTHONPATH", "E2E_RELEASED_PATH", 1)
		c.runPython(python, "-m pytest "+cmp.Or(*pytestArgs, "tests/pickles"), released)
	}
}

// runBesideRelease runs a script on twelve nodes, with twelve more of the last release for that release's package.
func runBesideRelease(t *testing.T, python, script string, settings []string) {
	needPlacementMemory(t)
	binary := release.MustBinary(t, release.Last)
	c := start(t, 12, settings...)
	released := c.startAnother(12, 40, func(int) []string {
		return slices.Concat(settings, []string{envBinary + "=" + binary})
	})
	c.runPython(python, script, released.releasedEnv(release.Last))
}

// releasedEnv returns the variable E2E_RELEASED_ENV, which leads the package of a release to c.
func (c *cluster) releasedEnv(commit string) string {
	path := releasedPythonPath(c.t, commit) + string(os.PathListSeparator) + "tests"
	env, err := json.Marshal(append(c.pythonEnv(), path, "E2E_CLUSTER="+c.serveControl()))
	c.check(err)
	return "E2E_RELEASED_ENV=" + string(env)
}
