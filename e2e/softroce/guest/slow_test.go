package guest

import (
	"io"
	"testing"
	"time"

	"objstore/internal/test/must"
)

// pausingReader delivers 512 KiB/s.
type pausingReader struct{ r io.Reader }

func (p pausingReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b[:min(len(b), 32<<10)])
	<-time.After(time.Duration(n) * time.Second / (512 << 10))
	return n, err
}

// testSlowUpload is slow enough for the gateway to pause its shard writers between slabs.
func testSlowUpload(t *testing.T, c *cluster) {
	cl := newClient()
	n := c.nodes[0]
	o := object{key: "slow", body: body{newNoise(2), 1, 4*mib + 7}}
	before := n.counted(t)
	must.Succeed(t, cl.do(bigLimit, n, "PUT", o.key, "", pausingReader{o.body.reader(0, o.body.size)}, o.body.size, drain))
	got := n.counted(t).minus(before)
	if starved := starvation(t, got.fallbacks()); rdma() && !starved && (got.carried("rdma", "put") == 0 || got.carried("tcp", "put") > 0) {
		t.Errorf("%d bytes by rdma and %d by tcp", got.carried("rdma", "put"), got.carried("tcp", "put"))
	}
	t.Logf("%d bytes by rdma; fallbacks %v", got.carried("rdma", "put"), got.fallbacks())
	readBack(t, c, cl, o, c.nodes[1], c.mark(t))
}
