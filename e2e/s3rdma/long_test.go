package s3rdma

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/partition"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// With slowLink, a body of slowBody bytes takes at least 8 s.
const (
	slowLink = "delay any 100 -1"
	slowBody = 80 << 20
)

// slowCluster has four nodes that accept a front-end network: with default timing, without proxies, with a long
// client timeout, and without probes. It holds one object of slowBody bytes.
type slowCluster struct {
	*cluster
	body []byte
}

// slowRequest is a transfer that outlasts the default deadline.
type slowRequest struct {
	node    int
	from    string // source address of the HTTP connection
	headers []string
	served  bool
}

func TestOnlyEvidenceThatTheClientWaitsExtendsATransfer(t *testing.T) {
	testcluster.Soak(t)
	c := slowCluster{body: random(testrand.Stream(t), slowBody), cluster: startEach(t, 4, func(i int) []string {
		return []string{"OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS=" + clientAddr + "/32",
			[]string{"OBJ_S3_RDMA_PROXIES=possible", "OBJ_S3_RDMA_PROXIES=none", "OBJ_S3_RDMA_CLIENT_TIMEOUT=5m", "OBJ_S3_RDMA_PROXIES=always"}[i]}
	})}
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	c.put("there", c.body)
	c.faults(slowLink)
	var wg sync.WaitGroup // the cases mostly wait, so all run at once
	run := func(name string, f func(*testing.T, *client.Buffer)) {
		b := c.buffer(cl, slowBody)
		wg.Go(func() { t.Run(name, func(t *testing.T) { f(t, b) }) })
	}
	for name, r := range map[string]slowRequest{
		"direct":          {0, clientAddr, nil, true},
		"possible-proxy":  {0, mismatched, nil, false},
		"signed-timeout":  {0, mismatched, []string{"x-amz-rdma-timeout", "300"}, true},
		"short-timeout":   {2, clientAddr, []string{"x-amz-rdma-timeout", "10"}, false},
		"no-proxies":      {1, mismatched, nil, true},
		"announced-proxy": {1, clientAddr, []string{"via", "1.1 proxy"}, false},
		"probes-off":      {3, clientAddr, nil, false},
		"timeout-setting": {2, mismatched, nil, true},
	} {
		run(name, func(t *testing.T, b *client.Buffer) { c.putAndGet(t, name, r, b) })
	}
	run("partition", c.putAcrossPartition)
	run("ten-second-client", c.getAndGiveUp)
	wg.Wait()
	c.idle()
	c.absent("partition")
	if stopped := c.metric(1, `objstore_s3_rdma_failures_total{cause="stopped"}`); stopped != 0 || !strings.Contains(c.nodes[1].said(), "use smaller ranges") {
		t.Errorf("%v transfers count as stopped; expected the hang-up during the pause to be logged as late", stopped)
	}
}

func (c slowCluster) send(ctx context.Context, method, key string, r slowRequest, b *client.Buffer) (answer, error) {
	headers := append([]string{"x-amz-rdma-token", c.token(b, 0, slowBody)}, r.headers...)
	return c.raw(ctx, r.node, r.from, method, "/bucket/"+key, "", sigv4.UnsignedPayload, headers...)
}

func (c slowCluster) putAndGet(t *testing.T, key string, r slowRequest, b *client.Buffer) {
	expect := func(a answer, err error) {
		t.Helper()
		advised := a.status == 503 && a.reply == "501" && strings.Contains(string(a.body), "use smaller ranges or parts")
		if err != nil || (r.served && a.bytes() != slowBody) || (!r.served && !advised) {
			t.Fatalf("%v, %v; expected served=%v", a, err, r.served)
		}
	}
	copy(b.Bytes(), c.body)
	expect(c.send(t.Context(), http.MethodPut, key, r, b))
	if !r.served {
		c.absent(key)
		key = "there"
	}
	clear(b.Bytes())
	expect(c.send(t.Context(), http.MethodGet, key, r, b))
	if r.served && !bytes.Equal(b.Bytes(), c.body) {
		t.Error("other bytes came back")
	}
}

// putAcrossPartition cuts the HTTP connection off after the first probe, while RDMA still works, and reuses the buffer.
func (c slowCluster) putAcrossPartition(t *testing.T, b *client.Buffer) {
	var conn *net.TCPConn
	ctx, cancel := context.WithTimeout(t.Context(), 18*time.Second)
	defer cancel()
	cut := make(chan error, 1)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { conn, _ = info.Conn.(*net.TCPConn) },
		Got1xxResponse: func(int, textproto.MIMEHeader) error {
			if len(cut) == 0 {
				cut <- partition.DropIncoming(conn)
				clear(b.Bytes())
			}
			return nil
		},
	})
	copy(b.Bytes(), c.body)
	if a, err := c.send(ctx, http.MethodPut, "partition", slowRequest{from: clientAddr}, b); err == nil || len(cut) == 0 {
		t.Fatalf("the connection was not cut: %v, %v", a, err)
	}
	if err := <-cut; err != nil {
		t.Error(err)
	}
}

// getAndGiveUp hangs up after 10 s and expects its buffer to stay untouched from then on.
func (c slowCluster) getAndGiveUp(t *testing.T, b *client.Buffer) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if a, err := c.send(ctx, http.MethodGet, "there", slowRequest{node: 1, from: clientAddr}, b); err == nil {
		t.Fatalf("%v, expected the GET to pause until the client gave up", a)
	}
	c.quiet(b, 2*time.Second)
}
