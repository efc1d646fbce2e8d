package s3rdma

import (
	"bytes"
	"context"
	"os/exec"
	"strings"
	"testing"

	"objstore/internal/test/testrand"
)

func TestADeviceThatFailsIsDeclinedForAndServesAgainWhenItIsBack(t *testing.T) {
	r := testrand.Stream(t)
	c := start(t, 1)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	const n = 3<<20 + 5
	b := c.buffer(cl, n)
	body := random(r, n)
	copy(b.Bytes(), body)
	if res, err := cl.Put(context.Background(), "bucket", "key", b, n); err != nil || !res.RDMA {
		t.Fatalf("%+v, %v", res, err)
	}
	c.nodeFaults(0, "pause any 0 -1")
	token, running := c.token(b, 0, n), make(chan answer, 1)
	go func() { running <- c.do("PUT", "/bucket/other", token, "x-amz-rdma-timeout", "300") }()
	c.poll("the transfer to begin", func() error {
		if free := c.metric(0, "objstore_s3_rdma_initiators_free"); free != 63 {
			return errorf("%v initiators are free", free)
		}
		return nil
	})
	c.nodeFaults(0, "pause any 0 -1", "fatal any 0 2", "gone any 0 -1") // it is open for DC and for connections
	if a := <-running; a.status != 500 || a.reply != "500" || a.header.Get("x-amz-rdma-reason") != "port_down" {
		t.Errorf("the running PUT: %v, expected reply 500 for port_down", a)
	}
	c.poll("both to see the device fail", func() error {
		if v := c.metric(0, "objstore_s3_rdma_device_failures_total"); v != 2 {
			return errorf("%v failures", v)
		}
		return nil
	})
	clear(b.Bytes())
	a := c.do("GET", "/bucket/key", c.token(b, 0, n))
	if a.status != 501 || !a.is("501") || !strings.Contains(string(a.body), "<Reason>port_down</Reason>") {
		t.Errorf("GET: %v, expected 501 with the reason", a)
	}
	if a := c.do("PUT", "/bucket/other", c.token(b, 0, n)); a.status != 501 || !a.is("501") {
		t.Errorf("PUT: %v, expected 501", a)
	}
	if status, over := c.get(0, "key"); status != 200 || !bytes.Equal(over, body) {
		t.Errorf("over HTTP: %d with %d bytes", status, len(over))
	}
	c.absent("other")
	if v := c.metric(0, "objstore_s3_rdma_port_up"); v != 0 {
		t.Errorf("%v ports are up", v)
	}
	c.nodeFaults(0)
	c.poll("both to have the device open again", func() error {
		if v, up := c.metric(0, "objstore_s3_rdma_device_reopened_total"), c.metric(0, "objstore_s3_rdma_port_up"); v != 2 || up != 1 {
			return errorf("%v reopened, %v ports up", v, up)
		}
		return nil
	})
	if a := c.do("GET", "/bucket/key", c.token(b, 0, n)); a.status != 200 || !a.is("200") || a.bytes() != n || !bytes.Equal(b.Bytes(), body) {
		t.Errorf("GET: %v, expected the body over RDMA", a)
	}
	copy(b.Bytes(), body)
	if a := c.do("PUT", "/bucket/other", c.token(b, 0, n)); a.status != 200 || !a.is("200") {
		t.Errorf("PUT: %v, expected 200 over RDMA", a)
	}
	cmd := c.inside(c.bin, "admin", "info", "--dir", c.nodes[0].dir)
	info, err := exec.Command(cmd[0], cmd[1:]...).CombinedOutput()
	if err != nil || !strings.Contains(string(info), "DEVICE FAILED") {
		t.Errorf("admin info does not show the failures: %v\n%s", err, info)
	}
	if v, all := c.metric(0, "objstore_s3_rdma_staging_free_bytes"), c.metric(0, "objstore_s3_rdma_staging_bytes"); v != all || all == 0 {
		t.Errorf("%v of %v bytes of staging memory are free", v, all)
	}
}
