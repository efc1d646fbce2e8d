package compat

import (
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/loadgen"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// checkVoters fails unless the cluster is healthy, and every group has this many voters.
func (c *putCluster) checkVoters(want int) error {
	info, err := c.admin.Info(c.b.Context())
	if err != nil {
		return err
	}
	if info.Health.Status != admin.HealthHealthy {
		return fmt.Errorf("%+v", info.Health)
	}
	for _, g := range info.Groups {
		voters := 0
		for _, m := range g.Members {
			if !m.Learner {
				voters++
			}
		}
		if voters != want {
			return fmt.Errorf("group %d has %+v", g.ID, g.Members)
		}
	}
	return nil
}

func (c *putCluster) awaitVoters(want int) {
	c.b.Helper()
	must.Succeed(c.b, c.Await(c.b.Context(), fmt.Sprint(want, " voters"), func() error { return c.checkVoters(want) }))
}

func TestGroupsOfRelease04GrowToSevenVotersWhileServing(t *testing.T) {
	testcluster.Soak(t)
	c := startPutCluster(t, release04, 8)
	c.putObjects()
	c.awaitVoters(5)
	c.finalize()
	must.Succeed(c.b, c.Await(t.Context(), "seven voters", func() error {
		c.putObjects() // a failed PUT ends the test
		return c.checkVoters(7)
	}))
	for _, n := range c.Nodes[:3] {
		n.Kill()
	}
	listed := 0
	pages := s3.NewListObjectsV2Paginator(c.clients[3], &s3.ListObjectsV2Input{Bucket: new("bench")})
	for pages.HasMorePages() {
		page, err := pages.NextPage(t.Context())
		must.Succeed(c.b, err)
		listed += len(page.Contents)
	}
	if listed != c.keys {
		t.Errorf("listed %d of %d objects with three nodes down", listed, c.keys)
	}
}

// BenchmarkSevenVoters compares PUTs in two clusters of twelve nodes at 8+4 that run this binary.
// Only one is finalized, so they have five and seven voters. One iteration is four rounds of 1.5 s,
// in the order five, seven, seven, five; run it with -benchtime 4x. The results are medians.
func BenchmarkSevenVoters(b *testing.B) {
	five := startPutCluster(b, release04, 12)
	seven := startPutCluster(b, release04, 12)
	seven.finalize()
	five.awaitVoters(5)
	seven.awaitVoters(7)
	for _, load := range []struct{ kib, clients int }{{4, 1}, {4, 12}, {1024, 12}} {
		b.Run(fmt.Sprintf("%dKiB-%dclients", load.kib, load.clients), func(b *testing.B) {
			samples := map[*putCluster]map[string][]float64{five: {}, seven: {}}
			for c := range samples {
				c.b = b
				c.putCosts(load.kib, load.clients) // opens the connections
			}
			for b.Loop() {
				for _, c := range []*putCluster{five, seven, seven, five} {
					for unit, value := range c.putCosts(load.kib, load.clients) {
						samples[c][unit] = append(samples[c][unit], value)
					}
				}
			}
			b.ReportMetric(0, "ns/op")
			for unit := range samples[five] {
				b.ReportMetric(benchprobe.Median(samples[five][unit]), unit+"-five")
				b.ReportMetric(benchprobe.Median(samples[seven][unit]), unit+"-seven")
			}
		})
	}
}

// putCosts runs one round of PUTs, and returns what one of them cost, by unit.
func (c *putCluster) putCosts(kib, clients int) map[string]float64 {
	c.keys++
	cfg := loadgen.Config{AccessKey: accessKey, SecretKey: secretKey, Region: region,
		Bucket: "bench", Prefix: fmt.Sprint(c.keys, "/"), Op: "put", Size: int64(kib) << 10,
		Concurrency: clients, Duration: 1500 * time.Millisecond, Unsigned: true, Keep: true}
	for i := range c.Nodes { // a single client gets another gateway in each round
		cfg.Endpoints = append(cfg.Endpoints, c.Nodes[(c.keys+i)%len(c.Nodes)].S3())
	}
	syncs := c.total("objstore_meta_syncs_total")
	entries := c.total("objstore_meta_entries_total")
	secondsBefore, writesBefore := c.processTotals()
	res, err := loadgen.Run(c.b.Context(), cfg)
	if err != nil || res.Errors > 0 || res.Ops == 0 {
		c.b.Fatalf("%+v: %v", res, err)
	}
	seconds, writes := c.processTotals()
	puts := float64(res.Ops)
	return map[string]float64{
		"cpu-ms":      (seconds - secondsBefore) * 1000 / puts,
		"write-calls": float64(writes-writesBefore) / puts, // mostly messages, which have no metric
		"log-syncs":   (c.total("objstore_meta_syncs_total") - syncs) / puts,
		"log-entries": (c.total("objstore_meta_entries_total") - entries) / puts,
		"p50-ms":      res.P50MS,
		"p99-ms":      res.P99MS,
	}
}

// processTotals asks the kernel, because scraping the nodes would add to both figures.
func (c *putCluster) processTotals() (cpuSeconds float64, writeCalls int64) {
	for _, n := range c.Nodes {
		seconds, err := benchprobe.CPUSeconds(n.Process.Cmd.Process.Pid)
		must.Succeed(c.b, err)
		calls, err := benchprobe.WriteCalls(n.Process.Cmd.Process.Pid)
		must.Succeed(c.b, err)
		cpuSeconds += seconds
		writeCalls += calls
	}
	return cpuSeconds, writeCalls
}
