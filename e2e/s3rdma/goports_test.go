package s3rdma

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/client"
	"objstore/internal/edge/portprobe"
	"objstore/internal/verbs/double"
	"objstore/s3/rdma"
)

// The storage port of a GPU host, on the nodes' fabric. Its interface has no lossless class.
const (
	goStorageRoCE = "mlx5_8@10.88.0.10%clients"
	goStorageIB   = "mlx5_8@/lid=13"
)

// goComputePorts describes eight faster ports on another fabric. A digit replaces the N in address.
func goComputePorts(address string) (devices string) {
	for i := range 8 {
		devices += fmt.Sprintf("mlx5_%d@%s/rate=400/fabric=1,", i, strings.ReplaceAll(address, "N", fmt.Sprint(i)))
	}
	return devices
}

// startForGoHosts starts a node that has both link layers, and takes HTTP on a front-end network,
// so that no route tells a client which port to use.
func startForGoHosts(t *testing.T, portOptions string, env ...string) *cluster {
	c := startWithPorts(t, "mlx5_0@10.88.0.1"+portOptions+",mlx5_1@/lid=11"+portOptions, append(env,
		"OBJ_S3_RDMA_INFINIBAND=trusted", "OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS=10.88.0.0/16",
		"OBJ_S3_RDMA_TRAFFIC_CLASS=106", "OBJ_S3_RDMA_SERVICE_LEVEL=3")...)
	c.awaitFailedSelfTests(0)
	c.bucket(c.client(0, nil), "bucket")
	c.put("key", hostBody())
	return c
}

// overBothTransports runs a subtest for DC, which is the default, and one for RC.
func (c *cluster) overBothTransports(name string, test func(*cluster, client.Transport)) {
	parent := c.t
	defer func() { c.t = parent }()
	for _, transport := range []client.Transport{client.TransportAny, client.TransportRC} {
		parent.Run(name+" over "+transport.String(), func(t *testing.T) {
			c.t = t
			test(c, transport)
		})
	}
}

// verdictRelay passes requests to a node, and fixes the order of its answers to probes. It withholds
// every failure, and passes a success only once it holds eight failures. A client therefore gets on
// only if it probes all ports at once, and waits for none that fails.
type verdictRelay struct {
	url                 string
	failures, transfers atomic.Int64
}

func (c *cluster) startVerdictRelay() *verdictRelay {
	node, err := url.Parse(c.nodes[0].url())
	c.check(err)
	relay, allFailed := &verdictRelay{}, make(chan struct{})
	proxy := &httputil.ReverseProxy{Transport: &http.Transport{DisableKeepAlives: true}}
	proxy.Rewrite = func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = node.Scheme, node.Host }
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(r *http.Response) error {
		ctx := r.Request.Context()
		switch {
		case r.Request.Header.Get(rdma.HeaderToken) != "":
			relay.transfers.Add(1)
		case r.StatusCode == http.StatusNotImplemented:
			if relay.failures.Add(1) == 8 {
				close(allFailed)
			}
			<-ctx.Done()
		case r.StatusCode == http.StatusOK && r.Request.URL.Path == portprobe.Path:
			select {
			case <-allFailed:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}
	listener, err := net.Listen("tcp", clientAddr+":0")
	c.check(err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: proxy}}
	server.Start()
	c.t.Cleanup(server.Close)
	relay.url = server.URL
	return relay
}

// expectUploadClass checks by the device's log that the node read one body from the storage port,
// which sent it in the node's class.
func (h *goHost) expectUploadClass() {
	h.t.Helper()
	all, err := double.Accesses(h.fabric)
	h.check(err)
	uploaded := 0
	for _, a := range all {
		if a.Of != h.pid || a.Op != "read" || a.Bytes <= 4096 { // shorter ones verify probes and GETs
			continue
		}
		uploaded += int(a.Bytes)
		if r := a.Responder; r.Device != "mlx5_8" || r.SL != 3 || (r.GRH && r.TrafficClass != 106) {
			h.t.Errorf("an upload left from %+v", r)
		}
	}
	if uploaded != len(hostBody()) {
		h.t.Errorf("the device read %d bytes, expected one body", uploaded)
	}
}

func TestGoClientStartsAtOnceBesideEightUselessPorts(t *testing.T) {
	c := startForGoHosts(t, "/firmware")
	// On the node's fabric, LID 11 is the node itself, and 13 is the storage port.
	roce, infiniBand := goComputePorts("10.88.1N.10%clients"), goComputePorts("/lid=1N")
	for name, devices := range map[string]string{"RoCE": roce + goStorageRoCE,
		"InfiniBand": infiniBand + goStorageIB, "RoCE beside InfiniBand": infiniBand + goStorageRoCE} {
		c.overBothTransports(name, func(c *cluster, transport client.Transport) {
			relay := c.startVerdictRelay()
			h := c.startGoHost(relay.url, devices, transport)
			r := h.overRDMA("get")
			if len(r.Rails) != 9 || r.Rails[0].Adapter != r.Adapter || !strings.HasPrefix(r.Adapter, "mlx5_8") || r.ClassWarning != "" {
				c.t.Errorf("the client reports %+v", r)
			}
			for _, rail := range r.Rails {
				if rail.Failures > 0 {
					c.t.Errorf("the first read waited for %+v", rail)
				}
			}
			h.overRDMA("put")
			h.expectUploadClass()
			if n := relay.transfers.Load(); n != 2 {
				c.t.Errorf("two transfers took %d requests", n)
			}
		})
	}
	out, err := c.benchFrom(roce+goStorageRoCE, "put")
	if err != nil || !strings.Contains(out, "adapter: mlx5_8") || strings.Contains(out, "warning") {
		t.Errorf("rdma-bench: %v\n%s", err, out)
	}
	out, err = c.benchFrom(strings.TrimSuffix(infiniBand, ","), "put")
	if err == nil || strings.Count(out, "mlx5_") != 8 || strings.Count(out, ":1: no_answer") != 1 {
		t.Errorf("rdma-bench without a storage port: %v\n%s", err, out)
	}
	if n := c.metric(0, "objstore_s3_rdma_failures_total"); n != 0 {
		t.Errorf("%v transfers failed", n)
	}
}

// checkChangingAddresses expects the first request after each change to go over RDMA.
func (c *cluster) checkChangingAddresses() {
	for _, change := range []struct{ name, port, first, second string }{
		{"LID", goStorageIB, "lid any 21 -1", "lid any 22 -1"},
		{"GID index", goStorageRoCE, "gidshift any 2 -1", "gidshift any 4 -1"},
	} {
		c.overBothTransports(change.name, func(c *cluster, transport client.Transport) {
			h := c.startGoHost(c.nodes[0].url(), change.port, transport)
			h.overRDMA("get")
			h.changePort(change.first)
			h.overRDMA("get")
			h.changePort(change.second)
			h.overRDMA("put")
			h.expectUploadClass()
		})
	}
}

func (c *cluster) checkPortThatComesUp() {
	c.overBothTransports("a port that comes up", func(c *cluster, transport client.Transport) {
		h := c.startGoHost(c.nodes[0].url(), goStorageRoCE, transport, "down any 0 -1")
		if r := h.do("get"); r.Err != "" || r.Declined != "client_port" || !strings.Contains(r.NoRDMA, "mlx5_8:1: port 1 is down") {
			c.t.Errorf("while the port is down: %+v", r)
		}
		h.changePort()
		h.awaitRDMA()
	})
}

func TestGoClientFollowsAChangingPort(t *testing.T) {
	c := startForGoHosts(t, "")
	c.checkChangingAddresses()
	c.checkPortThatComesUp()
	c.overBothTransports("MTU", func(c *cluster, transport client.Transport) {
		h := c.startGoHost(c.nodes[0].url(), goStorageRoCE, transport)
		h.overRDMA("get")
		h.changePort("mtu any 1024 -1")
		r := h.overRDMA("get")
		if (r.TransportWarning == "") != (transport == client.TransportRC) || !strings.HasSuffix(r.Adapter, "MTU 1024") {
			c.t.Errorf("with a smaller MTU than the node's: %+v", r)
		}
		h.changePort()
		h.overRDMA("get")
	})
	c.overBothTransports("a port that goes silent", func(c *cluster, transport client.Transport) {
		h := c.startGoHost(c.nodes[0].url(), goStorageRoCE, transport)
		h.overRDMA("get")
		before := c.metric(0, "objstore_s3_rdma_failures_total")
		h.changePort("blackhole any 0 -1")
		for _, op := range []string{"put", "get", "get"} {
			if r := h.do(op); r.Err != "" || r.Declined == "" || !strings.Contains(r.NoRDMA, "mlx5_8:1: "+r.Declined) {
				c.t.Errorf("%s: %+v", op, r)
			}
		}
		h.changePort()
		h.awaitRDMA()
		if n := c.metric(0, "objstore_s3_rdma_failures_total") - before; n != 1 {
			c.t.Errorf("%v transfers failed, expected only the first", n)
		}
	})
}
