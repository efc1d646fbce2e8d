package e2e

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/minio/crc64nvme"
	"golang.org/x/sys/unix"

	"objstore/internal/loadgen"
)

// BenchmarkDefaultChecksum reports the CPU time of a CRC64NVME as a share of that of an unsigned
// HTTP PUT, which decides where s3/checksumdefault.go adds one. It times the two separately, because
// runs of PUTs differ by more than that share. Run it with -benchtime 1x.
func BenchmarkDefaultChecksum(b *testing.B) {
	const tablePiece = 121 // bytes; for so few, the library works as on a CPU without carry-less multiplication
	for _, nodes := range []int{1, 4} {
		for _, etag := range []string{"md5", "fast"} {
			b.Run(fmt.Sprintf("nodes=%d/etag=%s", nodes, etag), func(b *testing.B) {
				c := startBenchNodes(b, nodes, "OBJ_S3_ETAG="+etag, "OBJ_SHARD_TLS=off", "OBJ_VERIFY_INTERVAL=0")
				for _, size := range []int{1 << 10, 8 << 10, 64 << 10, 256 << 10, 1<<20 - 1, 8 << 20} {
					b.Run(fmt.Sprint("bytes=", size), func(b *testing.B) {
						before := c.benchCPU(b)
						load := c.benchLoad(b, loadgen.Config{Op: "put", Size: int64(size), Concurrency: 16, Duration: 2 * time.Second})
						put := (c.benchCPU(b) - before) / float64(load.Ops)
						b.ReportMetric(0, "ns/op")
						b.ReportMetric(put*1e6, "cpu-µs/put")
						b.ReportMetric(100*crcSeconds(b, size, size)/put, "%crc")
						b.ReportMetric(100*crcSeconds(b, size, tablePiece)/put, "%table-crc")
					})
				}
			})
		}
	}
}

// crcSeconds returns the CPU time for size bytes. They are in the cache, as they are while a node encodes them.
func crcSeconds(b *testing.B, size, piece int) float64 {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	now := func() float64 {
		var t unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
			b.Fatal(err)
		}
		return time.Duration(t.Nano()).Seconds()
	}
	const volume = 64 << 20
	block, sum := slices.Repeat([]byte("12345678"), min(size, 64<<10)/8), crc64nvme.New()
	before := now()
	for range volume / len(block) {
		for p := range slices.Chunk(block, piece) {
			sum.Write(p)
		}
	}
	return (now() - before) * float64(size) / volume
}
