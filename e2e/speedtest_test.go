package e2e

import (
	"encoding/json"
	"testing"

	"objstore/internal/test/testcluster"
)

// TestSpeedtestNetMeasuresEveryPairAndStoresNothing runs `admin speedtest net` on a cluster: every ordered pair, both
// directions, by tcp, and no shard is on any drive afterwards.
func TestSpeedtestNetMeasuresEveryPairAndStoresNothing(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	c := startCluster(t, options{})
	var report struct {
		Results []struct {
			From, To, Shards uint64
			Op, Error        string
			Bytes            uint64
			Carried          map[string]uint64 `json:"carried_bytes"`
		} `json:"results"`
	}
	for _, size := range []string{"64KiB", "3MiB"} {
		out := c.run("admin", "speedtest", "net", "--json", "--size", size, "--duration", "200ms", "--transport", "tcp", "--dir", c.dir)
		if err := json.Unmarshal(out, &report); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if want := 4 * 3 * 2; len(report.Results) != want {
			t.Errorf("%s: read %d results, expected %d", size, len(report.Results), want)
		}
		for _, r := range report.Results {
			if r.Error != "" || r.Shards == 0 || r.Bytes == 0 || len(r.Carried) != 1 || r.Carried["tcp"] != r.Bytes {
				t.Errorf("%s: %+v, expected shards carried by tcp alone", size, r)
			}
		}
	}
	var info struct {
		Drives []struct {
			Shards uint64 `json:"shards"`
		} `json:"drives"`
	}
	if err := json.Unmarshal(c.run("admin", "info", "--json", "--dir", c.dir), &info); err != nil {
		t.Fatal(err)
	}
	for i, d := range info.Drives {
		if d.Shards != 0 {
			t.Errorf("drive %d has %d shards of a test that stores nothing", i, d.Shards)
		}
	}
	if out, err := c.try("admin", "speedtest", "net", "--transport", "rdma", "--duration", "100ms", "--dir", c.dir); err == nil {
		t.Errorf("this cluster has no RDMA, but a test of it went well: %s", out)
	}
}
