package s3rdma

import (
	"bytes"
	"context"
	"testing"

	"objstore/internal/test/testrand"
)

func TestBodiesTravelOverRDMABothWaysByteForByte(t *testing.T) {
	r := testrand.Stream(t)
	c := start(t, 1)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	b := c.buffer(cl, 16<<20)
	for _, n := range []int{1, 8 << 10, 100_001, 1 << 20, 5<<20 + 3, 16 << 20} {
		body := random(r, n)
		copy(b.Bytes(), body)
		put, err := cl.Put(context.Background(), "bucket", "key", b, n)
		if err != nil || !put.RDMA || put.Bytes != int64(n) {
			t.Fatalf("PUT of %d: %+v, %v", n, put, err)
		}
		clear(b.Bytes())
		get, err := cl.Get(context.Background(), "bucket", "key", b, 0, 0)
		if err != nil || !get.RDMA || get.Bytes != int64(n) || get.ETag != put.ETag {
			t.Fatalf("GET of %d: %+v, %v", n, get, err)
		}
		if !bytes.Equal(b.Bytes()[:n], body) {
			t.Fatalf("GET of %d brought other bytes", n)
		}
		if len(bytes.TrimLeft(b.Bytes()[n:], "\x00")) > 0 {
			t.Fatalf("GET of %d wrote past its end", n)
		}
	}
}
