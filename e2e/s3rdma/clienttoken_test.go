package s3rdma

import (
	"bytes"
	"context"
	"net/http/httptrace"
	"strings"
	"testing"

	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testrand"
	"objstore/s3/rdma"
)

func TestASignedRDMAInfoHeaderMovesBodies(t *testing.T) {
	const n = 1<<20 + 3
	c := start(t, 1)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	b, body := c.buffer(cl, n), random(testrand.Stream(t), n)
	send := func(method string, size, status int, headers ...string) {
		t.Helper()
		a, err := c.raw(t.Context(), 0, clientAddr, method, "/bucket/key", "", sigv4.EmptyPayload, append(headers, "x-rdma-info", c.token(b, 0, size))...)
		if err != nil || a.status != status || a.bytes() != size || len(a.body) > 0 {
			t.Fatalf("%s: %v, %v", method, a, err)
		}
	}
	copy(b.Bytes(), body)
	send("PUT", n, 200)
	clear(b.Bytes())
	send("GET", n-3, 206, "range", "bytes=3-1048578", "x-amz-api-version", "2006-03-01")
	if !bytes.Equal(b.Bytes()[:n-3], body[3:]) {
		t.Error("the range differs from what was put")
	}
}

func TestBadTokensBackOffOneAddressForSeconds(t *testing.T) {
	c := start(t, 1, "OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS="+clientAddr+"/32")
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	good := c.token(c.buffer(cl, 4096), 0, 4096)
	wrong := good[:26] + "00ffff01" + good[34:]
	c.poll("a penalty", func() error {
		if a := c.do("PUT", "/bucket/wrong", wrong); a.status != 501 || a.header.Get(rdma.HeaderReason) != "penalty" {
			return errorf("%v", a)
		}
		return nil
	})
	if a, err := c.raw(t.Context(), 0, mismatched, "PUT", "/bucket/key", "", sigv4.UnsignedPayload, "x-amz-rdma-token", good); err != nil || a.status != 200 {
		t.Errorf("the same access key at another address: %v, %v", a, err)
	}
	c.poll("the penalty to end", func() error {
		if a := c.do("PUT", "/bucket/key", good); a.status != 200 {
			return errorf("%v", a)
		}
		return nil
	})
	if !strings.Contains(c.nodes[0].said(), "audit=true") {
		t.Error("nothing was audited")
	}
	c.absent("wrong")
}

func TestACancelledRequestsTokenStaysDeadWhenItsKeyIsReused(t *testing.T) {
	const n = 1 << 20
	c := start(t, 1)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	b, body := c.buffer(cl, n), random(testrand.Stream(t), n)
	c.put("key", body)
	c.probed(cl)
	c.nodeFaults(0, "pause any 0 -1") // no response overtakes the cancellation
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	sent := make(chan string, 1)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaderField: func(name string, values []string) {
		if strings.EqualFold(name, rdma.HeaderToken) {
			sent <- values[0]
			cancel()
		}
	}})
	if _, err := cl.Get(ctx, "bucket", "key", b, 0, 0); err == nil || len(sent) == 0 {
		t.Fatalf("%v, expected a GET that is cancelled after sending its token", err)
	}
	c.nodeFaults(0)
	old := <-sent
	// This is the old token on an adapter that gives the new registration the old key, as mlx5 does.
	stale := old[:16] + c.token(b, 0, n)[16:]
	if a := c.do("GET", "/bucket/key", stale); a.status != 500 || !bytes.Equal(b.Bytes(), make([]byte, n)) {
		t.Errorf("the revoked token reached the buffer: %v", a)
	}
	if res, err := cl.Get(t.Context(), "bucket", "key", b, 0, 0); err != nil || !res.RDMA || !bytes.Equal(b.Bytes(), body) {
		t.Errorf("the next GET: %+v, %v", res, err)
	}
}
