package s3rdma

import (
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"objstore/client/bench"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

//test:alone because a node that starves for a second loses its placements
func TestTheDocumentedRateCheckUsesAllNodesAndAdapters(t *testing.T) {
	testcluster.Soak(t)
	needPlacementMemory(t)
	c := start(t, 4, "OBJ_GET_CACHE_BYTES=auto", noHedge, "OBJ_PUT_GRACE=10s")
	c.bucket(c.client(0, nil), "bucket")
	var endpoints []string
	for _, n := range c.nodes {
		endpoints = append(endpoints, n.url())
	}
	line := regexp.MustCompile(`(?m)^objstore (rdma-bench .*--endpoint )\S+(.* --expect \S+)$`).FindStringSubmatch(string(must.ReadFile(t, "../../docs/operations/plan.md")))
	if line == nil {
		t.Fatal("plan.md has no rdma-bench command that ends with --expect")
	}
	run := func(more string) (string, int) {
		args := line[1] + strings.Join(endpoints, ",") + line[2] + more + " --bucket bucket --sizes 8MiB --count 4 --concurrency 2 --verify"
		cmd := exec.CommandContext(t.Context(), c.bin, strings.Fields(args)...)
		cmd.Env = append(double.Env(os.Environ(), double.Lib(), c.fabric, "mlx5_0@"+clientAddr+"/rate=400,mlx5_1@"+mismatched+"/rate=400"),
			"AWS_ACCESS_KEY_ID="+c.accessKey, "AWS_SECRET_ACCESS_KEY="+c.secretKey)
		out, err := cmd.CombinedOutput()
		t.Logf("%s: %v\n%s", args, err, out)
		return string(out), cmd.ProcessState.ExitCode()
	}
	// No emulated device comes near the documented hardware, and any exceeds ports of 1 kbit/s.
	out, status := run("")
	if status != 4 || !regexp.MustCompile(`(?s)get .* 90 +client ports +100 % .* short.*4 of 12 nodes.*pfc-check`).MatchString(out) {
		t.Errorf("status %d, expected 4 and advice", status)
	}
	out, status = run(",nodes=4,gbps=0.000001 --json")
	var report bench.Report
	c.check(json.Unmarshal([]byte(out), &report))
	if status != 0 || report.Rows[1].PlacedBytes == 0 || report.Rails[0].Bytes == 0 || report.Rails[1].Bytes == 0 || len(report.Nodes) != 4 {
		t.Errorf("status %d, expected 0, direct placement, two rails and four nodes", status)
	}
}
