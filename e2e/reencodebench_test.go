package e2e

import (
	"fmt"
	"testing"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/loadgen"
	"objstore/internal/test/testwait"
)

const reencodedBytes = "objstore_repair_reencoded_bytes_total"

// benchProfile changes a profile. It repeats a command that a new cluster is not ready for.
func (c *cluster) benchProfile(b *testing.B, args ...string) {
	testwait.AwaitWithin(b, time.Minute, fmt.Sprint(args), func() error {
		_, err := c.try(append([]string{"admin", "profile", "--dir", c.dir}, args...)...)
		return err
	})
}

// benchRetire retires a profile that has this many bytes, and returns the time from the request to
// the last blob's commit.
func (c *cluster) benchRetire(b *testing.B, profile string, bytes int64) time.Duration {
	began := time.Now()
	c.benchProfile(b, "retire", profile)
	for retry.Pause(b.Context(), 250*time.Millisecond) {
		done, err := c.metric(reencodedBytes)
		if err != nil || time.Since(began) > time.Hour {
			b.Fatalf("%.0f of %d bytes after %s: %v", done, bytes, time.Since(began), err)
		}
		if int64(done) >= bytes {
			break
		}
	}
	return time.Since(began)
}

// BenchmarkReencodeRate compares re-encoding from 3+1 to 2+2 with unsigned PUTs to 2+2, which run
// before and after it. The four nodes have default settings. Run it with -benchtime 1x on an
// idle machine.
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
			rate := float64(old.Bytes) / (1 << 20) / c.benchRetire(b, "3+1", old.Bytes).Seconds()
			puts := (before.MiBPerS + put("after/", 5*time.Second).MiBPerS) / 2
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(puts, "put-MiB/s")
			b.ReportMetric(rate, "reencode-MiB/s")
			b.ReportMetric(rate/puts, "reencode/put")
		})
	}
}
