package s3rdma

import (
	"bytes"
	"testing"

	"objstore/client"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

func TestOnlyShortReadsOfLargeShardsUseTCP(t *testing.T) {
	const shortRead, size = 768 << 10, 8<<20 + 1000
	c := startRails(t, "mlx5_0@10.77.0.N", 1, testcluster.NoCache, noHedge, "OBJ_PUT_GRACE=10s")
	body := random(testrand.Stream(t), size)
	var clients []*client.Client
	var buffers []*client.Buffer
	for i := range c.nodes {
		clients = append(clients, c.client(i, func(cfg *client.Config) { cfg.HTTPOnly = true }))
		buffers = append(buffers, c.buffer(clients[i], size))
	}
	copy(buffers[0].Bytes(), body)
	_, err := clients[0].Put(t.Context(), "bucket", "key", buffers[0], size)
	c.check(err)
	carried := func(transport string) float64 {
		return c.sum(`objstore_shard_bytes_total{op="get",transport="` + transport + `"}`)
	}
	for _, r := range []struct {
		name          string
		off, n        int64
		batch, byRDMA bool
	}{
		{"a footer", size - 8, 8, false, false},
		{"the longest short read", 0, shortRead, false, false},
		{"one block more", 1, shortRead, false, true},
		{"a small entry of a batch", 7, 1<<20 - 1, true, false},
		{"a large entry of a batch", 0, 1 << 20, true, true},
		{"the whole object, with its short end", 0, size, false, true},
	} {
		tcp, rdma := carried("tcp"), carried("rdma")
		for i, cl := range clients {
			if r.batch {
				entries := []client.BatchEntry{{Key: "key", Offset: r.off, Length: r.n}}
				_, _, err = cl.GetBatch(t.Context(), "bucket", entries, buffers[i])
			} else {
				_, err = cl.Get(t.Context(), "bucket", "key", buffers[i], r.off, r.n)
			}
			if err != nil || !bytes.Equal(buffers[i].Bytes()[:r.n], body[r.off:][:r.n]) {
				t.Fatalf("%s through node %d: %v, or wrong bytes", r.name, i, err)
			}
		}
		tcp, rdma = carried("tcp")-tcp, carried("rdma")-rdma
		if (rdma > 0) != r.byRDMA || (tcp > 0) == r.byRDMA {
			t.Errorf("%s: %.0f bytes by TCP and %.0f by RDMA", r.name, tcp, rdma)
		}
	}
}
