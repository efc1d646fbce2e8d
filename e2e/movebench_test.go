package e2e

import (
	"errors"
	"testing"
	"time"

	"objstore/internal/loadgen"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/patience"
)

// The benchmark in this file kills the last of seven nodes. Run it with -benchtime 1x on an idle machine.
const (
	benchNodes      = 7
	benchDataShards = 4 // of the default profile
	movedBytes      = "objstore_repair_moved_bytes_total"
)

// startBenchCluster is startCluster for a benchmark. Only the methods that return errors may be used.
func startBenchCluster(b *testing.B, env ...string) *cluster {
	return startBenchNodes(b, benchNodes, env...)
}

func startBenchNodes(b *testing.B, nodes int, env ...string) *cluster {
	return launchCluster(b, options{nodes: nodes, env: append(env, "OBJ_GET_CACHE_BYTES=0"), defaults: true})
}

func (c *cluster) benchLoad(b *testing.B, cfg loadgen.Config) loadgen.Result {
	cfg.AccessKey = c.AccessKey
	cfg.SecretKey = c.SecretKey
	cfg.Region = c.Region
	cfg.Bucket = "bench"
	cfg.Keep = true
	cfg.Unsigned = true
	for _, n := range c.Nodes {
		cfg.Endpoints = append(cfg.Endpoints, n.S3)
	}
	res, err := loadgen.Run(b.Context(), cfg)
	if err != nil || res.Errors > 0 {
		b.Fatalf("%s: %v, %d errors: %s", cfg.Op, err, res.Errors, res.FirstError)
	}
	return res
}

func (c *cluster) benchKill(b *testing.B) {
	if _, err := c.try("dev", "kill", c.Nodes[benchNodes-1].Name, "--dir", c.dir); err != nil {
		b.Fatal(err)
	}
	c.Nodes = c.Nodes[:benchNodes-1]
}

func (c *cluster) benchMoved(b *testing.B) float64 {
	moved, err := c.metric(movedBytes)
	if err != nil {
		b.Fatal(err)
	}
	return moved
}

// BenchmarkLatencyDuringRebuild compares the p99 of 64 KiB requests during a rebuild at the default throttle with that of
// the same degraded cluster before the rebuild starts. Each figure is the median of several short runs.
func BenchmarkLatencyDuringRebuild(b *testing.B) {
	const runs = 7
	for _, op := range []string{"get", "put"} {
		b.Run(op, func(b *testing.B) {
			c := startBenchCluster(b, "OBJ_REBUILD_AFTER=30s", "OBJ_VERIFY_INTERVAL=0")
			data := c.benchLoad(b, loadgen.Config{Op: "put", Prefix: "data/", Size: 8 << 20, Concurrency: 8, Duration: 20 * time.Second})
			load := loadgen.Config{Op: op, Prefix: "load/", Size: 64 << 10, Concurrency: 4, Duration: 2 * time.Second, Objects: 500}
			c.benchLoad(b, load)
			c.benchKill(b)
			load.NoPrepare = true
			var quiet, moving []float64
			var first float64
			var began time.Time
			poll(b, time.Now().Add(patience.Limit), "runs during the rebuild", func() error {
				before := c.benchMoved(b)
				p99 := c.benchLoad(b, load).P99MS
				switch after := c.benchMoved(b); {
				case after == 0:
					quiet = append(quiet, p99)
				case before == 0:
					first, began = after, time.Now()
				case after == before && after*benchDataShards > 0.7*float64(data.Bytes): // a throttled rebuild also has pauses
					b.Fatalf("the rebuild of %d bytes ended after %d runs: write more data", data.Bytes, len(moving))
				default:
					moving = append(moving, p99)
				}
				if len(moving) < runs {
					return errors.New("too few")
				}
				return nil
			})
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(benchprobe.Median(quiet), "quiet-p99-ms")
			b.ReportMetric(benchprobe.Median(moving), "rebuild-p99-ms")
			b.ReportMetric(benchprobe.Median(moving)/benchprobe.Median(quiet), "rebuild/quiet")
			b.ReportMetric((c.benchMoved(b)-first)*benchDataShards/(1<<20)/time.Since(began).Seconds(), "rebuild-MiB/s")
		})
	}
}
