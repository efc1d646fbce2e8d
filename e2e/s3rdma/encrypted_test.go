package s3rdma

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/ssetest"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/shard"
)

// startEncrypting starts four nodes with a master key, direct placement and RDMA between them.
func startEncrypting(t *testing.T) *placedCluster {
	c := startRails(t, "mlx5_0@10.77.0.N", 1, "OBJ_S3_RDMA=on", "OBJ_S3_RDMA_DIRECT=on", testcluster.MasterKey(t)).cluster
	return &placedCluster{c, &movedBytes{c: c}, c.buffer(c.client(0, nil), 12<<20)}
}

// putEncrypted uploads by RDMA: in one request, or in one part for each piece.
func (c *placedCluster) putEncrypted(transport client.Transport, key string, pieces ...[]byte) {
	ctx, cl := c.t.Context(), c.client(0, func(cfg *client.Config) { cfg.Transport, cfg.Encryption = transport, client.SSES3() })
	from := c.buffer(cl, len(pieces[0]))
	byRDMA := func(res client.Result, err error) {
		if err != nil || !res.RDMA {
			c.t.Fatalf("%s: %+v, %v", key, res, err)
		}
	}
	if len(pieces) == 1 {
		byRDMA(cl.Put(ctx, "bucket", key, from, copy(from.Bytes(), pieces[0])))
		return
	}
	id, err := cl.StartUpload(ctx, "bucket", key)
	c.check(err)
	var parts []client.Part
	for i, piece := range pieces {
		part, res, err := cl.PutPart(ctx, "bucket", key, id, i+1, from, copy(from.Bytes(), piece))
		byRDMA(res, err)
		parts = append(parts, part)
	}
	_, err = cl.Complete(ctx, "bucket", key, id, parts)
	c.check(err)
}

func TestEncryptedRangesReadBackDegradedWithDirectPlacementOn(t *testing.T) {
	const marker, control = "a marker of plaintext", "an unencrypted control"
	c, source := startEncrypting(t), testrand.Stream(t)
	data, r := random(source, 11<<20), rand.New(source)
	for at := 0; at < len(data); at += 1000 {
		copy(data[at:], marker)
	}
	plain := bytes.Repeat([]byte(control), 200_000)
	c.put("plain", plain)
	_, gateway := c.roles("plain")
	c.healthy(t, gateway, "plain", plain, 0, int64(len(plain)))

	sizes := map[string]int64{}
	for _, transport := range []client.Transport{client.TransportDC, client.TransportRC} {
		for _, size := range []int64{4000, 300_001, 9 << 20} {
			key := fmt.Sprint(transport, "-", size)
			c.putEncrypted(transport, key, data[:size])
			sizes[key] = size
		}
	}
	c.putEncrypted(client.TransportDC, "parts", data[:5<<20+1], data[5<<20+1:10<<20+1], data[10<<20+1:])
	sizes["parts"] = int64(len(data))

	readRanges := func(gateway int) {
		for key, size := range sizes {
			for range 6 {
				off := r.Int64N(size)
				n := 1 + r.Int64N(size-off)>>r.IntN(6)
				what := fmt.Sprintf("%s, %d bytes at %d", key, n, off)
				if a, err := c.getVia(t.Context(), gateway, key, c.b, size, off, n); err != nil || !a.is("206") {
					t.Fatalf("%s by RDMA: %v, %v", what, a, err)
				}
				holds(t, what, c.b, data[off:][:n])
				a, err := c.raw(t.Context(), gateway, clientAddr, "GET", "/bucket/"+key, "", sigv4.UnsignedPayload, "range", fmt.Sprintf("bytes=%d-%d", off, off+n-1))
				if err != nil || !bytes.Equal(a.body, data[off:][:n]) {
					t.Fatalf("%s by HTTP: status %d, %v, or other bytes", what, a.status, err)
				}
			}
		}
	}
	readRanges(gateway)
	for key, size := range sizes { // the dead node then takes a second shard of most objects
		if size > 1<<20 {
			c.check(os.Truncate(c.shards(key)[0].Path, 0))
		}
	}
	c.nodes[(gateway+1)%4].Kill()
	c.poll("the metadata to have a leader", func() error {
		_, err := c.client(gateway, nil).Head(t.Context(), "bucket", "plain")
		return err
	})
	readRanges(gateway)
	c.stop()
	if found := ssetest.Search(t, c.dir, marker, control); len(found) != 1 || found[control] == "" {
		t.Errorf("the drives and logs have %v, expected only the control", found)
	}
}

func TestASegmentForgedOnADriveNeverReachesAClient(t *testing.T) {
	const headerBytes = 4096 // of a shard's file
	c := startEncrypting(t)
	body := random(testrand.Stream(t), 3<<20)
	firstBlock := func(key string) (placedShard, []byte) {
		c.putEncrypted(client.TransportDC, key, body)
		s := c.shards(key)[0]
		file, err := os.ReadFile(s.Path)
		c.check(err)
		return s, file[headerBytes:][:shard.BlockSize]
	}
	_, other := firstBlock("other")
	victim, genuine := firstBlock("key")
	file, err := os.OpenFile(victim.Path, os.O_WRONLY|os.O_SYNC, 0)
	c.check(err)
	defer file.Close()
	gateway := c.named(victim.Node) // it reads its own shard
	for name, block := range ssetest.Forgeries(genuine, other) {
		_, err := file.WriteAt(block, headerBytes)
		c.check(err)
		c.shards("key") // all CRCs are right
		// A slow read may be answered from parity, so the right body is also legal.
		c.poll("a read of the "+name+" segment to fail", func() error {
			byHTTP, httpErr := c.raw(t.Context(), gateway, clientAddr, "GET", "/bucket/key", "", sigv4.UnsignedPayload)
			byRDMA, err := c.getVia(t.Context(), gateway, "key", c.b, int64(len(body)), 0, 0)
			c.check(err)
			if (byHTTP.status == 200 && !bytes.HasPrefix(body, byHTTP.body)) || !bytes.HasPrefix(body, bytes.TrimRight(c.b.Bytes(), "\x00")) {
				t.Fatalf("%s: a client got forged bytes", name)
			}
			if (byHTTP.status == 200 && httpErr == nil) || byRDMA.status < 500 {
				return errorf("status %d and %d", byHTTP.status, byRDMA.status)
			}
			return nil
		})
	}
	if !strings.Contains(c.nodes[gateway].said(), "failed authentication") {
		t.Error("the node did not log the cause")
	}
	c.check(file.Truncate(0)) // the other shards still have the object
	if status, got := c.get(gateway, "key"); status != 200 || !bytes.Equal(got, body) {
		t.Errorf("without the forged shard: status %d, or other bytes", status)
	}
}
