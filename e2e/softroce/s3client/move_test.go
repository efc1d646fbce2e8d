package s3client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/client"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

const moveLimit = time.Minute // of one request on an emulated machine

// bodies puts and gets bodies of many sizes, whole and in ranges, and compares with what HTTP gives.
func (n *node) bodies(t *testing.T) {
	const largest = 6 << 20 // what an emulated machine that is not alone stores within the node's deadline
	c, plain := n.client(t, false), n.client(t, true)
	b, other := buffer(t, c, largest), buffer(t, plain, largest)
	body := testrand.Bytes(largest, testrand.Seed(t))
	for _, size := range []int{1, 4095, 4096, 9000, 1 << 20, 1<<20 + 1, 5<<20 - 7, largest} {
		key := fmt.Sprintf("body-%d", size)
		copy(b.Bytes(), body[:size])
		put, err := inTime(t, func() (client.Result, error) { return c.Put(testwait.Context(t, moveLimit), "bucket", key, b, size) })
		if err != nil || !put.RDMA {
			t.Fatalf("PUT of %d bytes: %+v, %v", size, put, err)
		}
		clear(b.Bytes())
		get, err := inTime(t, func() (client.Result, error) { return c.Get(testwait.Context(t, moveLimit), "bucket", key, b, 0, 0) })
		if err != nil || !get.RDMA || get.Bytes != int64(size) || get.ETag != put.ETag || !bytes.Equal(b.Bytes()[:size], body[:size]) {
			t.Fatalf("GET of %d bytes: %+v, %v; expected ETag %s and the same bytes", size, get, err, put.ETag)
		}
		if rest := b.Bytes()[size:]; !bytes.Equal(rest, make([]byte, len(rest))) {
			t.Fatalf("GET of %d bytes wrote more", size)
		}
		if size%(1<<20) == 0 { // enough of them are compared
			continue
		}
		res, err := plain.Get(testwait.Context(t, moveLimit), "bucket", key, other, 0, 0)
		if err != nil || res.RDMA || !bytes.Equal(other.Bytes()[:size], body[:size]) {
			t.Fatalf("GET of %d bytes over HTTP: %+v, %v", size, res, err)
		}
	}
	key := fmt.Sprintf("body-%d", largest)
	for _, r := range [][2]int64{{0, 1}, {1<<20 - 1, 2}, {largest - 1, 1}, {12345, 3 << 20}} {
		clear(b.Bytes())
		res, err := inTime(t, func() (client.Result, error) {
			return c.Get(testwait.Context(t, moveLimit), "bucket", key, b, r[0], r[1])
		})
		if err != nil || !res.RDMA || res.Bytes != r[1] || res.Size != largest || !bytes.Equal(b.Bytes()[:r[1]], body[r[0]:r[0]+r[1]]) {
			t.Errorf("GET of %d bytes at %d: %+v, %v", r[1], r[0], res, err)
		}
	}
	small := buffer(t, c, 4096)
	var refused *client.Error
	if _, err := c.Get(testwait.Context(t, moveLimit), "bucket", key, small, 0, 0); err == nil {
		t.Error("a GET of more than the memory has room for succeeded")
	}
	if _, err := c.Get(testwait.Context(t, moveLimit), "bucket", "never", b, 0, 0); !errors.As(err, &refused) || refused.Status != 404 {
		t.Errorf("GET of nothing: %v, expected 404", err)
	}
}

// empty gets an object of no bytes.
func (n *node) empty(t *testing.T) {
	n.put(t, "nothing", []byte{})
	c := n.client(t, false)
	b := buffer(t, c, 4096)
	res, err := inTime(t, func() (client.Result, error) {
		return c.Get(testwait.Context(t, moveLimit), "bucket", "nothing", b, 0, 0)
	})
	if err != nil || !res.RDMA || res.Bytes != 0 {
		t.Errorf("GET of an empty object: %+v, %v", res, err)
	}
}

// parts stores an object in parts.
func (n *node) parts(t *testing.T) {
	c := n.client(t, false)
	body := testrand.Bytes(client.MinPart+12345, testrand.Seed(t))
	b := buffer(t, c, len(body))
	ctx := testwait.Context(t, tries*moveLimit)
	upload, err := c.StartUpload(ctx, "bucket", "parts")
	if err != nil {
		t.Fatal(err)
	}
	var parts []client.Part
	for i, piece := range [][]byte{body[:client.MinPart], body[client.MinPart:]} {
		copy(b.Bytes(), piece)
		var p client.Part
		res, err := inTime(t, func() (res client.Result, err error) {
			p, res, err = c.PutPart(ctx, "bucket", "parts", upload, i+1, b, len(piece))
			return res, err
		})
		if err != nil || !res.RDMA {
			t.Fatalf("part %d: %+v, %v", i+1, res, err)
		}
		parts = append(parts, p)
	}
	if _, err := c.Complete(ctx, "bucket", "parts", upload, parts); err != nil {
		t.Fatal(err)
	}
	clear(b.Bytes())
	res, err := inTime(t, func() (client.Result, error) { return c.Get(ctx, "bucket", "parts", b, 0, 0) })
	if err != nil || !res.RDMA || !bytes.Equal(b.Bytes(), body) {
		t.Fatalf("GET of the parts: %+v, %v", res, err)
	}
}

// together runs requests at the same time: each has a connection of its own, and they are used again.
func (n *node) together(t *testing.T) {
	const clients, rounds, size = 4, 3, 2<<20 + 17
	c := n.client(t, false)
	made := n.metric(t, `objstore_s3_rdma_connection_events_total{event="made"}`)
	body := testrand.Bytes(size+clients, testrand.Seed(t))
	g, ctx := errgroup.WithContext(testwait.Context(t, tries*moveLimit))
	for i := range clients {
		b := buffer(t, c, size)
		g.Go(func() error { return roundTrips(ctx, t, c, b, fmt.Sprintf("together-%d", i), body[i:i+size], rounds) })
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	if got := n.metric(t, `objstore_s3_rdma_connection_events_total{event="made"}`) - made; got < 1 || got > clients {
		t.Errorf("%v connections were made for %d requests at a time, expected at most as many", got, clients)
	}
}

func roundTrips(ctx context.Context, t *testing.T, c *client.Client, b *client.Buffer, key string, body []byte, rounds int) error {
	for range rounds {
		copy(b.Bytes(), body)
		if res, err := inTime(t, func() (client.Result, error) { return c.Put(ctx, "bucket", key, b, len(body)) }); err != nil || !res.RDMA {
			return fmt.Errorf("PUT %s: %+v, %w", key, res, err)
		}
		clear(b.Bytes())
		if res, err := inTime(t, func() (client.Result, error) { return c.Get(ctx, "bucket", key, b, 0, 0) }); err != nil || !res.RDMA || !bytes.Equal(b.Bytes(), body) {
			return fmt.Errorf("GET %s: %+v, same bytes %v, %w", key, res, bytes.Equal(b.Bytes(), body), err)
		}
	}
	return nil
}
