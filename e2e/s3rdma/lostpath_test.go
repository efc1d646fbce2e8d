package s3rdma

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

// downloadByCp reads hostBody on a host with the given ports, and returns what the command printed.
func (c *cluster) downloadByCp(ports string) string {
	c.t.Helper()
	rig := &cpRig{stores.New(c.t), c}
	cmd := rig.withKeys(c.bin, "cp", "--endpoint-url", c.nodes[0].url(), "s3://bucket/key", "copy")
	cmd.Env = double.Env(cmd.Env, double.Lib(), c.fabric, ports)
	out, err := cmd.CombinedOutput()
	got, _ := os.ReadFile(filepath.Join(rig.Home, "copy")) // a missing file differs too
	if err != nil || !bytes.Equal(got, hostBody()) {
		c.t.Errorf("the copy failed or differs: %v\n%s", err, out)
	}
	return string(out)
}

// expectReasonOfCp requires one short line that has each part once.
func (c *cluster) expectReasonOfCp(ports string, parts ...string) {
	c.t.Helper()
	_, reason, _ := strings.Cut(c.downloadByCp(ports), "Reason for HTTP: ")
	if len(reason) > 500 || strings.Contains(reason, `\u`) || strings.Count(reason, "\n") != 1 {
		c.t.Errorf("the reason is not one short line: %s", reason)
	}
	for _, part := range parts {
		if strings.Count(reason, part) != 1 {
			c.t.Errorf("expected %q once in the reason: %s", part, reason)
		}
	}
}

// startWithKey starts a node that stores hostBody, and serves clients at any test address.
func startWithKey(t *testing.T, ports string) *cluster {
	c := startWithPorts(t, ports, "OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS=10.0.0.0/8,fd00::/64")
	c.awaitFailedSelfTests(0)
	c.bucket(c.client(0, nil), "bucket")
	c.put("key", hostBody())
	return c
}

func TestReadsUseHTTPWhileANodesWritesAreLost(t *testing.T) {
	c := startWithKey(t, "mlx5_0@10.88.0.1")
	c.nodeFaults(0, "lose write 0 -1")
	host := c.startGoHost(c.nodes[0].url(), "mlx5_0@10.88.1.10", client.TransportAny)
	if got := host.do("get"); got.Err != "" || got.RDMA || got.Declined != "not_delivered" {
		t.Fatalf("%+v", got)
	}
	c.expectReasonOfCp("mlx5_0@10.88.2.10", "not_delivered", "did not arrive")
	c.nodeFaults(0)
	host.awaitRDMA()
}

func TestAPortThatCannotConnectLeavesBodiesToHTTP(t *testing.T) {
	c := startWithKey(t, "mlx5_0@10.88.0.1")
	host := c.startGoHost(c.nodes[0].url(), "mlx5_0@10.88.1.10", client.TransportRC, "noroute any 1 -1")
	for _, op := range []string{"get", "put"} {
		if got := host.do(op); got.Err != "" || got.Declined != "client_port" {
			t.Errorf("%s: %+v", op, got)
		}
	}
}

func TestCpGivesAShortReasonForHTTP(t *testing.T) {
	c := startWithKey(t, "mlx5_0@10.88.0.1")
	c.expectReasonOfCp("c@10.88.1.3/fabric=1,a@10.88.1.1/fabric=1,b@10.88.1.2/fabric=1",
		"a:1, b:1, c:1: no_answer", "OBJ_S3_RDMA_DC_KEY")
	c.nodeFaults(0, "error any 4 -1")
	c.expectReasonOfCp("mlx5_0@10.88.2.10", "the node's adapter reported an error", "dmesg")
}

func TestANodeWithoutTheClientsAddressFamilyIsUnreachable(t *testing.T) {
	c := startWithKey(t, "mlx5_0@fd00::1")
	for _, options := range []string{"", "/nodc"} {
		c.expectReasonOfCp("mlx5_0@10.88.1.10+fd00::10"+options, ": unreachable: ", "name its other address")
	}
}

// The node's kernel has a route to the clients only from the first port. Both share the fabric.
func TestAPortWithoutARouteStandsInForASilentOne(t *testing.T) {
	python := testcluster.Python(t, "pytest", "botocore")
	c := startWithKey(t, "mlx5_0@10.77.0.1,mlx5_1@10.88.0.1")
	running := c.startGoHost(c.nodes[0].url(), "mlx5_0@10.77.0.101", client.TransportAny)
	running.overRDMA("get")
	c.nodeFaults(0, "blackhole any 0 -1 mlx5_0")
	if got := running.overRDMA("get"); got.TransportWarning != "" {
		t.Errorf("%+v", got)
	}
	for _, ports := range []string{"mlx5_0@10.77.0.102", "mlx5_0@10.77.0.103/nodc"} {
		if out := c.downloadByCp(ports); !strings.Contains(out, "iB by RDMA, ") {
			t.Errorf("%s: %s", ports, out)
		}
	}
	c.runPython(python, "tests/ports/new_clients.py 1 dc ''",
		double.Env(nil, double.Lib(), c.fabric, "mlx5_0@10.77.0.104")...)
}
