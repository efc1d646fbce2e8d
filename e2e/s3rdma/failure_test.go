package s3rdma

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
	"objstore/s3/rdma"
)

// quiet expects that nothing of a request touches memory any more: b stays as it is for longer than the fault delays.
func (c *cluster) quiet(b *client.Buffer, delay time.Duration) {
	c.t.Helper()
	before := bytes.Clone(b.Bytes())
	changed := func() bool { return !bytes.Equal(before, b.Bytes()) }
	if testwait.Poll(context.Background(), delay+time.Second, 50*time.Millisecond, changed) {
		c.t.Fatal("memory changed after the answer")
	}
}

// idle waits until every initiator is in the pool again.
func (c *cluster) idle() {
	c.t.Helper()
	c.poll("free initiators", func() error {
		if free := c.metric(0, "objstore_s3_rdma_initiators_free"); free != 64 {
			return errorf("%v are free, expected 64", free)
		}
		return nil
	})
}

// expectFailure checks that the Go client reports a failed transfer with its cause and fix.
func expectFailure(t *testing.T, err error, reason, fix string) {
	t.Helper()
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != 500 || e.Reason != reason || !strings.Contains(e.Message, fix) {
		t.Errorf("%v, expected 500 for %s with %q", err, reason, fix)
	}
}

func TestRetriesOfFailedTransfersAreServed(t *testing.T) {
	const n, tries = 1<<20 + 5, 4 // three bad tokens would earn a penalty
	c := start(t, 1, "OBJ_S3_RDMA_DIRECT=on")
	cl := c.client(0, nil)
	overRC := c.client(0, func(cfg *client.Config) { cfg.Transport = client.TransportRC })
	c.bucket(cl, "bucket")
	body := random(testrand.Stream(t), n)
	c.put("there", body)
	b, rb := c.buffer(cl, n), c.buffer(overRC, n)

	c.probed(cl)
	c.faults("error read 12 -1", "error write 12 -1")
	for range tries {
		for _, method := range []string{"GET", "PUT"} {
			a := c.do(method, "/bucket/there", c.token(b, 0, n))
			if a.status != 500 || a.reply != "500" || a.header.Get(rdma.HeaderReason) != "no_answer" {
				t.Fatalf("%s: %v, expected reply 500 for no_answer", method, a)
			}
		}
	}
	for range tries {
		c.faults()
		res, err := overRC.Get(t.Context(), "bucket", "there", rb, 0, 0)
		c.check(servedAsAsked(overRC, res, err))
		c.faults("error write 12 1") // the probe that follows succeeds, so the client repeats the read
		res, err = overRC.Get(t.Context(), "bucket", "there", rb, 0, 100)
		c.check(servedAsAsked(overRC, res, err))
	}
	c.faults()
	if failed := overRC.Rails()[0].Failures; failed != tries {
		t.Errorf("%d transfers failed over RC, expected %d", failed, tries)
	}
	for cl, b := range map[*client.Client]*client.Buffer{cl: b, overRC: rb} {
		if res, err := cl.Get(t.Context(), "bucket", "there", b, 0, 0); err != nil || !res.RDMA || !bytes.Equal(b.Bytes(), body) {
			t.Errorf("the retry over %s: %+v, %v", cl.Transport(), res, err)
		}
	}
}

func TestFailuresAreNeverSuccessNorVisible(t *testing.T) {
	r := testrand.Stream(t)
	c := start(t, 1)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	const n = 2<<20 + 5
	body := random(r, n)
	c.put("there", body)
	b := c.buffer(cl, n)

	t.Run("a path of another MTU", func(t *testing.T) {
		other := c.client(0, func(cfg *client.Config) {
			cfg.Device, cfg.Address = "mlx5_1", netip.MustParseAddr(mismatched)
			cfg.Transport = client.TransportDC
		})
		ob := c.buffer(other, n)
		before := c.metric(0, `objstore_s3_rdma_failures_total{cause="mtu"}`)
		_, err := other.Get(context.Background(), "bucket", "there", ob, 0, 0)
		expectFailure(t, err, "mtu", "active_mtu 4096")
		_, err = other.Put(context.Background(), "bucket", "mtu", ob, n)
		expectFailure(t, err, "mtu", "active_mtu 4096")
		c.absent("mtu")
		if got := c.metric(0, `objstore_s3_rdma_failures_total{cause="mtu"}`) - before; got != 2 {
			t.Errorf("%v failures were counted as of the MTU, expected 2", got)
		}
		if log := c.nodes[0].said(); strings.Count(log, "cause=mtu") != 1 || !strings.Contains(log, "active_mtu 4096") {
			t.Error("the log does not name the MTU once")
		}
	})
	t.Run("another DC access key", func(t *testing.T) {
		other := c.client(0, func(cfg *client.Config) { cfg.DCKey, cfg.Transport = 1, client.TransportDC })
		ob := c.buffer(other, n)
		res, err := other.Get(context.Background(), "bucket", "there", ob, 0, 0)
		if err != nil || res.Declined != "no_answer" || !bytes.Equal(ob.Bytes(), body) || other.NoRDMA() == nil {
			t.Errorf("GET: %+v, %v, expected HTTP after a failed probe", res, err)
		}
		for method, path := range map[string]string{"GET": "/bucket/there", "PUT": "/bucket/dckey"} {
			if a := c.do(method, path, c.token(ob, 0, n)); a.status != 500 {
				t.Errorf("%s: %v, expected 500", method, a)
			}
		}
		c.absent("dckey")
		if !strings.Contains(c.nodes[0].said(), "OBJ_S3_RDMA_DC_KEY") {
			t.Error("the log does not name the setting")
		}
	})
	t.Run("memory at somebody else's address", func(t *testing.T) {
		token := c.token(b, 0, n)
		for _, gid := range []string{"0a4d0001", "0a4d000b", "7f000001", "e0000001", "00000000"} {
			forged := token[:len(token)-8] + gid
			a := c.do("PUT", "/bucket/forged", forged)
			if a.status != 403 || a.reply != "" || a.etag != "" {
				t.Errorf("PUT with memory at %s: %v, expected 403 without a reply header", gid, a)
			}
			if a := c.do("GET", "/bucket/there", forged); a.status != 403 || a.reply != "" {
				t.Errorf("GET with memory at %s: %v, expected 403 without a reply header", gid, a)
			}
		}
		a, err := c.raw(context.Background(), 0, mismatched, "PUT", "/bucket/forged", "", sigv4.UnsignedPayload, "x-amz-rdma-token", token)
		if err != nil || a.status != 403 || a.reply != "" {
			t.Errorf("PUT from another address: %v, %v, expected 403 without a reply header", a, err)
		}
		a, err = c.raw(context.Background(), 0, mismatched, "PUT", "/bucket/forged", "", sigv4.UnsignedPayload, "x-amz-rdma-token", token, "x-forwarded-for", clientAddr)
		if err != nil || a.status != 501 || a.reply != "501" || !strings.Contains(string(a.body), "<Reason>proxy</Reason>") {
			t.Errorf("PUT from another address that says it forwards for the memory's: %v, %v, expected a decline", a, err)
		}
		for name, text := range map[string]string{"1": "PROXY TCP4 " + clientAddr + " 10.77.0.1 40000 9000\r\n",
			"2": "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c\x0a\x4d\x00\x0a\x0a\x4d\x00\x01\x9c\x40\x23\x28"} {
			status, err := 0, error(nil)
			for try := 0; status == 0 && try < 20; try++ { // the server closes on what it has not read, which may overtake its answer
				status, err = c.after(0, mismatched, text, "PUT", "/bucket/forged", "x-amz-rdma-token", token)
			}
			if status != 400 {
				t.Errorf("PUT behind a PROXY header of version %s: status %d, %v, expected 400", name, status, err)
			}
		}
		if status, err := c.after(0, clientAddr, "", "PUT", "/bucket/own", "x-amz-rdma-token", token); err != nil || status != 200 {
			t.Errorf("the same without one, from the memory's address: status %d, %v, expected 200", status, err)
		}
		c.absent("forged")
	})
	t.Run("a window that is too small", func(t *testing.T) {
		clear(b.Bytes())
		if a := c.do("GET", "/bucket/there", c.token(b, 0, n-1)); a.status != 501 || a.reply != "501" || a.etag != "" {
			t.Errorf("%v, expected 501", a)
		}
		if len(bytes.TrimLeft(b.Bytes(), "\x00")) > 0 {
			t.Error("something was written")
		}
	})
	t.Run("a checksum that is not the memory's", func(t *testing.T) {
		if a := c.do("PUT", "/bucket/sum", c.token(b, 0, n), "x-amz-checksum-crc64nvme", "AAAAAAAAAAE="); a.status != 400 || a.reply != "" || a.etag != "" {
			t.Errorf("%v, expected 400", a)
		}
		c.absent("sum")
	})
	t.Run("an error of the adapter in the middle", func(t *testing.T) {
		for _, op := range []string{"write", "read"} {
			c.faults("error "+op+" 11 1", "delay any 50 -1")
			method, key := "GET", "/bucket/there"
			if op == "read" {
				method, key = "PUT", "/bucket/broken"
			}
			if a := c.do(method, key, c.token(b, 0, n)); a.status != 500 || a.reply != "500" || a.etag != "" {
				t.Errorf("%s: %v, expected 500", method, a)
			}
		}
		c.faults()
		c.absent("broken")
		c.idle()
	})
	t.Run("memory that is deregistered in the middle", func(t *testing.T) {
		c.faults("pause any 0 -1")
		gone, err := cl.Alloc(n)
		if err != nil {
			t.Fatal(err)
		}
		token := c.token(gone, 0, n)
		done := make(chan answer, 1)
		go func() { done <- c.do("PUT", "/bucket/gone", token) }()
		c.poll("the transfer to begin", func() error {
			if c.metric(0, "objstore_s3_rdma_initiators_free") == 64 {
				return errorf("no initiator is in use")
			}
			return nil
		})
		c.check(gone.Close())
		c.faults()
		if a := <-done; a.status != 500 || a.etag != "" {
			t.Errorf("%v, expected 500", a)
		}
		c.absent("gone")
	})
	t.Run("and afterwards all is well", func(t *testing.T) {
		c.idle()
		if res, err := cl.Get(context.Background(), "bucket", "there", b, 0, 0); err != nil || !res.RDMA || !bytes.Equal(b.Bytes(), body) {
			t.Errorf("%+v, %v", res, err)
		}
	})
}

//test:deadline
func TestNothingLandsAfterTheAnswer(t *testing.T) {
	r := testrand.Stream(t)
	c := start(t, 1)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	const n = 6 << 20
	body := random(r, n)
	c.put("there", body)
	b := c.buffer(c.probed(cl), n)

	t.Run("writes that take too long", func(t *testing.T) {
		clear(b.Bytes())
		c.faults("delay write 12000 -1")
		a := c.do("GET", "/bucket/there", c.token(b, 0, n))
		if a.status != 500 || a.reply != "500" || a.took.Wall < 7*time.Second {
			t.Errorf("%v, expected 500 after 8 s", a)
		}
		a.took.Within(t, 9500*time.Millisecond, "the answer")
		c.quiet(b, 4*time.Second)
	})
	t.Run("a client that hangs up", func(t *testing.T) {
		clear(b.Bytes())
		c.faults("delay write 2000 -1")
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		defer cancel()
		if a, err := c.raw(ctx, 0, clientAddr, "GET", "/bucket/there", "", sigv4.UnsignedPayload, "x-amz-rdma-token", c.token(b, 0, n)); err == nil {
			t.Errorf("an answer came: %v", a)
		}
		c.idle() // the server has noticed
		c.quiet(b, 2*time.Second)
	})
	t.Run("a completion that is lost", func(t *testing.T) {
		c.faults("drop read 0 1") // only the closing READ is signaled
		a := c.do("GET", "/bucket/there", c.token(b, 0, n))
		if a.status != 500 {
			t.Errorf("%v, expected 500 within the client's time", a)
		}
		a.took.Within(t, 9500*time.Millisecond, "the answer")
		c.faults()
		c.idle()
	})
	t.Run("and the next request finds its own bytes", func(t *testing.T) {
		if res, err := cl.Get(context.Background(), "bucket", "there", b, 0, 0); err != nil || !res.RDMA || !bytes.Equal(b.Bytes(), body) {
			t.Errorf("%+v, %v", res, err)
		}
	})
}
