package e2e

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"objstore/internal/loadgen"
	"objstore/internal/patience"
)

// The benchmarks in this file kill the last of seven nodes. Run them with -benchtime 1x on an idle machine.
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
	cfg.AccessKey, cfg.SecretKey, cfg.Region, cfg.Bucket, cfg.Keep, cfg.Unsigned = c.AccessKey, c.SecretKey, c.Region, "bench", true, true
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

// benchCPU returns the CPU seconds that the running nodes have used.
func (c *cluster) benchCPU(b *testing.B) float64 {
	seconds, err := c.metric("process_cpu_seconds_total")
	if err != nil {
		b.Fatal(err)
	}
	return seconds
}

// BenchmarkRebuildAgainstPut compares the object bytes per second of an unthrottled rebuild with those of the PUTs that
// wrote the objects. The rebuild is timed from the last sample before its first shard to the first one after its last.
func BenchmarkRebuildAgainstPut(b *testing.B) {
	for _, size := range []int64{64 << 10, 8 << 20} {
		b.Run(fmt.Sprint(size>>10, "KiB"), func(b *testing.B) {
			c := startBenchCluster(b, "OBJ_MOVE_RATE_BYTES=0", "OBJ_REBUILD_AFTER=5s", "OBJ_VERIFY_INTERVAL=0")
			put := c.benchLoad(b, loadgen.Config{Op: "put", Size: size, Concurrency: 16, Duration: 15 * time.Second})
			c.benchKill(b)
			var began, ended time.Time
			var moved, cpuBefore, cpuAfter float64
			for killed, tick := time.Now(), time.Tick(200*time.Millisecond); moved == 0 || time.Since(ended) < 10*time.Second; <-tick {
				switch now := c.benchMoved(b); {
				case now == 0 && time.Since(killed) > patience.Limit:
					b.Fatal("the rebuild does not start")
				case now == 0:
					began, cpuBefore = time.Now(), c.benchCPU(b)
				case now > moved:
					moved, ended, cpuAfter = now, time.Now(), c.benchCPU(b)
				}
			}
			objectBytes := moved * benchDataShards
			if objectBytes < 0.7*float64(put.Bytes) { // 6 of 7 objects had a shard on the node
				b.Fatalf("the rebuild stopped after %.0f of %d bytes", objectBytes, put.Bytes)
			}
			rebuild := objectBytes / (1 << 20) / ended.Sub(began).Seconds()
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(put.MiBPerS, "put-MiB/s")
			b.ReportMetric(rebuild, "rebuild-MiB/s")
			b.ReportMetric((cpuAfter-cpuBefore)/(objectBytes/(1<<30)), "rebuild-cpu-s/GiB")
			b.ReportMetric(rebuild/put.MiBPerS, "rebuild/put")
		})
	}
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
			median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(quiet), "quiet-p99-ms")
			b.ReportMetric(median(moving), "rebuild-p99-ms")
			b.ReportMetric(median(moving)/median(quiet), "rebuild/quiet")
			b.ReportMetric((c.benchMoved(b)-first)*benchDataShards/(1<<20)/time.Since(began).Seconds(), "rebuild-MiB/s")
		})
	}
}
