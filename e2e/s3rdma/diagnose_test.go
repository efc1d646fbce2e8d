package s3rdma

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/admin"
	"objstore/e2e/internal/diagnosed"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

// diagnose makes a complete archive from the clients' side.
func (c *cluster) diagnose() diagnosed.Files {
	var archive string
	c.poll("a complete archive", func() error {
		archive = filepath.Join(c.t.TempDir(), "archive.tar.gz")
		cmd := exec.CommandContext(c.t.Context(), c.bin, "admin", "diagnose", archive, "--dir", c.nodes[0].dir)
		cmd.Env = testcluster.Environ()
		_, err := testcluster.CombinedOutput(cmd)
		return err
	})
	return diagnosed.Unpack(c.t, archive)
}

// withSavedCheck returns a program that runs objstore with a /var/lib of its own, in which pfc-check has saved a result.
func withSavedCheck(t *testing.T) string {
	bin := testcluster.MustBinary(t)
	script := filepath.Join(t.TempDir(), "objstore")
	text := fmt.Sprintf(`#!/bin/sh
exec unshare --mount sh -c 'mount -t tmpfs tmpfs /var/lib && mkdir /var/lib/objstore || exit
"$0" pfc-check host --lldp 0 --state /var/lib/objstore >/dev/null
exec "$0" "$@"' %q "$@"
`, bin)
	must.Succeed(t, os.WriteFile(script, []byte(text), 0o700))
	return script
}

func TestDiagnoseShowsEmulatedAdaptersAndWhyRDMAFails(t *testing.T) {
	testcluster.Soak(t)
	must.Succeed(t, double.SetFaultsOf(needDevice(t), "faults-10.77.0.2", "error loopback 12 -1"))
	saved := withSavedCheck(t)
	c := startEach(t, 2, func(int) []string {
		return []string{envBinary + "=" + saved, "OBJ_RDMA_INTERNODE=unchecked", "OBJ_RDMA_TRAFFIC_CLASS=104", "OBJ_RDMA_POOL_BYTES=128MiB", "OBJ_LOG_LEVEL=error"}
	})
	c.poll("RDMA between the nodes", func() error {
		if ready := `objstore_rdma_paths{state="ready"}`; c.metric(0, ready)+c.metric(1, ready) < 2 {
			return errorf("a path is not ready")
		}
		return nil
	})

	files := c.diagnose()
	files.Expect(t, "summary.txt", "EMULATED RDMA", `n1, n2, this machine: mlx5_0 \(emulated\): driver mlx5_core, firmware \d`,
		`n1: mlx5_0:1 \(emulated\): DC self-test passed`, `n2: mlx5_0:1 \(emulated\): DC self-test failed: \w`,
		`RDMA write \(emulated\) +2 pairs`, `RDMA read \(emulated\) +2 pairs`, `TCP write +2 pairs`, "no lossless class", `n1, n2: the saved result \(host, `)
	for i, dir := range []string{"nodes/1-n1/", "nodes/2-n2/"} {
		files.Expect(t, dir+"node.json", `"emulated": true`, `"active_mtu_bytes": 4096`, c.address(i)+" RoCE v2", `"max_qp_rd_atom"`, `libibverbs\.so\.1\.`, `libmlx5\.so\.1\.`)
		files.Expect(t, dir+"rdma.log", `level=INFO msg=path_up rail=mlx5_0:1`)
		files.Expect(t, dir+"pfc-check-saved.json", `"mode": "host"`)
	}
	files.Expect(t, "nodes/2-n2/rdma.log", "RDMA self-test failed")
	var speed struct {
		Results []struct {
			admin.SpeedResult
			Emulated bool `json:"emulated"`
		} `json:"results"`
	}
	if err := json.Unmarshal([]byte(files["cluster/speedtest.json"]), &speed); err != nil || len(speed.Results) != 8 {
		t.Fatalf("%d measurements, want 8: %v", len(speed.Results), err)
	}
	for _, r := range speed.Results {
		if r.Bytes == 0 || r.Carried[r.Transport] != r.Bytes || r.Emulated != (r.Transport == "rdma") {
			t.Errorf("%+v", r)
		}
	}

	c.faults("error read 12 -1") // only n1 follows the fabric's faults
	files = c.diagnose()
	files.Expect(t, "summary.txt", `RDMA write \(emulated\), n2 to n1.*(fell back to TCP|failed)`, `n[12]: shards that fell back to TCP: \d+ \(`)
	files.Expect(t, "cluster/speedtest.json", `"counter_growth"`, `"fallbacks"`)
	files.Expect(t, "nodes/1-n1/rdma.log", "retr")
}
