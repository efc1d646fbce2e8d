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

// checkpointBenchmark is the module of python/benchmarks that needs two clusters of twelve nodes.
const checkpointBenchmark = "checkpoint_cost"

// eightPlusFour has the defaults that decide a shard's path. The long grace only makes sure that no shard is missing.
func eightPlusFour() []string {
	return []string{"OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_TRAFFIC_CLASS=104", "OBJ_GET_CACHE_BYTES=auto",
		"OBJ_PUT_GRACE=10s", "OBJ_DRIVE_SEGMENT_BYTES=16MiB"}
}

//test:alone because a node that starves makes the others fall back to TCP
func TestPythonCheckpointsTakeTheFastPathAtEightPlusFour(t *testing.T) {
	needPlacementMemory(t)
	python := testcluster.Python(t, "pytest", "botocore", "torch")
	start(t, 12, eightPlusFour()...).runPython(python, "-m pytest -rP --show-capture=stdout "+cmp.Or(*pytestArgs, "tests/wide"))
}

// measureCheckpoints runs checkpointBenchmark beside the package and the nodes of release 0.4.
func measureCheckpoints(t *testing.T, python string) {
	needPlacementMemory(t)
	binary, err := release.Binary(release.V04)
	if err != nil {
		t.Fatal(err)
	}
	settings := append(eightPlusFour(), "OBJ_GARBAGE_GRACE=1s")
	c := start(t, 12, settings...)
	released := c.startAnother(12, 40, func(int) []string {
		return slices.Concat(settings, []string{envBinary + "=" + binary})
	})
	path := releasedPythonPath(t, release.V04) + string(os.PathListSeparator) + "tests"
	env, err := json.Marshal(append(released.pythonEnv(), path, "E2E_CLUSTER="+released.serveControl()))
	c.check(err)
	c.runPython(python, "benchmarks/"+checkpointBenchmark+".py", "E2E_RELEASED_ENV="+string(env))
}
