package e2e

import (
	"fmt"
	"testing"
	"time"

	"objstore/internal/loadgen"
)

// Run the benchmarks in this file with -benchtime 1x on an idle machine.
const reencodedBytes = "objstore_repair_reencoded_bytes_total"

// benchProfile changes a profile. It repeats a command that a new cluster is not ready for.
func (c *cluster) benchProfile(b *testing.B, args ...string) {
	poll(b, time.Now().Add(time.Minute), fmt.Sprint(args), func() error {
		_, err := c.try(append([]string{"admin", "profile", "--dir", c.dir}, args...)...)
		return err
	})
}

// benchRetire retires a profile that has this many bytes, and returns the time from the request to
// the last blob's commit. It calls sample at every look at the progress.
func (c *cluster) benchRetire(b *testing.B, profile string, bytes int64, sample func()) time.Duration {
	began := time.Now()
	c.benchProfile(b, "retire", profile)
	for waitUnlessDone(b.Context(), 250*time.Millisecond) {
		done, err := c.metric(reencodedBytes)
		if err != nil || time.Since(began) > time.Hour {
			b.Fatalf("%.0f of %d bytes after %s: %v", done, bytes, time.Since(began), err)
		}
		sample()
		if int64(done) >= bytes {
			break
		}
	}
	return time.Since(began)
}

// BenchmarkReencodeRate compares re-encoding from 3+1 to 2+2 with unsigned PUTs to 2+2, which run
// before and after it. The four nodes have default settings.
func BenchmarkReencodeRate(b *testing.B) {
	for _, size := range []int64{64 << 10, 1 << 20, 16 << 20} {
		b.Run(fmt.Sprint(size>>10, "KiB"), func(b *testing.B) {
			c := startBenchNodes(b, 4, "OBJ_VERIFY_INTERVAL=0")
			put := func(prefix string, d time.Duration) loadgen.Result {
				return c.benchLoad(b, loadgen.Config{Op: "put", Prefix: prefix, Size: size, Concurrency: 32, Duration: d})
			}
			put("warm/", time.Second)
			c.benchProfile(b, "set", "3+1")
			old := put("old/", 15*time.Second)
			c.benchProfile(b, "set", "2+2")
			before := put("before/", 5*time.Second)
			rate := float64(old.Bytes) / (1 << 20) / c.benchRetire(b, "3+1", old.Bytes, func() {}).Seconds()
			puts := (before.MiBPerS + put("after/", 5*time.Second).MiBPerS) / 2
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(puts, "put-MiB/s")
			b.ReportMetric(rate, "reencode-MiB/s")
			b.ReportMetric(rate/puts, "reencode/put")
		})
	}
}

// BenchmarkReencodeMemory re-encodes small objects, and then ten times as many. Both runs are in one
// cluster that holds all objects throughout, so that its metadata caches are equally large. The
// figures are the peaks of the sums over four nodes.
func BenchmarkReencodeMemory(b *testing.B) {
	const objects, size = 4_000, 9 << 10
	c := startBenchNodes(b, 4, "OBJ_VERIFY_INTERVAL=0")
	runs := []struct {
		profile string
		objects int
	}{{"2+2", objects}, {"3+1", 10 * objects}}
	for _, r := range runs {
		c.benchProfile(b, "set", r.profile)
		c.benchLoad(b, loadgen.Config{Op: "head", Prefix: fmt.Sprint(r.objects, "/"), Size: size, Objects: r.objects,
			Concurrency: 32, Duration: time.Second})
	}
	c.benchProfile(b, "set", "2+1")
	var total int64
	for _, r := range runs {
		peaks := map[string]float64{}
		total += int64(r.objects) * size
		c.benchRetire(b, r.profile, total, func() {
			for name, series := range map[string]string{"heap": "go_memstats_heap_inuse_bytes", "resident": "process_resident_memory_bytes"} {
				bytes, err := c.metric(series)
				if err != nil {
					b.Fatal(err)
				}
				peaks[name] = max(peaks[name], bytes)
			}
		})
		for name, bytes := range peaks {
			b.ReportMetric(bytes/(1<<20), fmt.Sprintf("%s-MiB-%d", name, r.objects))
		}
	}
	b.ReportMetric(0, "ns/op")
}
