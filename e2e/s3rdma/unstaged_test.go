package s3rdma

import (
	"bytes"
	"testing"

	"objstore/client"
	"objstore/internal/base/machine"
	"objstore/internal/config"
	"objstore/internal/test/testrand"
)

const unstagedBytes = "objstore_s3_rdma_unstaged_bytes_total"

func TestWithRDMABetweenNodesBodiesAreNotStaged(t *testing.T) {
	c := startRails(t, "mlx5_0@10.77.0.N", 1, "OBJ_S3_RDMA=on", "OBJ_S3_RDMA_DIRECT=off")
	c.expectUnstaged(client.TransportDC)
	c.expectUnstaged(client.TransportRC)
}

func (c *cluster) expectUnstaged(transport client.Transport) {
	const writtenBytes = `objstore_s3_rdma_bytes_total{direction="get"}`
	t := c.t
	r := testrand.Stream(t)
	use := func(cfg *client.Config) { cfg.Transport = transport }
	putBefore, getBefore := c.metric(0, unstagedBytes), c.metric(1, unstagedBytes)
	total := 0
	for _, n := range []int{100_001, 5<<20 + 1, 19<<20 + 11} {
		body := random(r, n)
		writer, reader := c.client(0, use), c.client(1, use)
		src, dst := c.buffer(writer, n), c.buffer(reader, n)
		copy(src.Bytes(), body)
		if res, err := writer.Put(t.Context(), "bucket", "key", src, n); err != nil || !res.RDMA {
			t.Fatalf("PUT of %d bytes: %+v, %v", n, res, err)
		}
		written := c.metric(1, writtenBytes)
		if res, err := reader.Get(t.Context(), "bucket", "key", dst, 7, 0); err != nil || !res.RDMA || !bytes.Equal(dst.Bytes()[:n-7], body[7:]) {
			t.Fatalf("GET of %d bytes: %+v, %v, or wrong bytes", n, res, err)
		}
		if written = c.metric(1, writtenBytes) - written; written != float64(n-7) && machine.MemlockBytes() == config.Unlimited {
			t.Errorf("%v: wrote %v bytes for a body of %d in a larger buffer", transport, written, n-7)
		}
		total += n
	}
	// A window that is rebuilt after a slow read may be staged, so only the PUTs are counted exactly.
	put, get := c.metric(0, unstagedBytes)-putBefore, c.metric(1, unstagedBytes)-getBefore
	if machine.MemlockBytes() != config.Unlimited {
		total = 0
	}
	if put != float64(total) || (get > 0) != (total > 0) {
		t.Errorf("%v: %v bytes of PUTs and %v of GETs were not staged, expected %d of each", transport, put, get, total)
	}
}
