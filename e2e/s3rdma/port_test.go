package s3rdma

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/client"
	"objstore/internal/test/must"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

// portReport returns the first node's part of admin info, and checks that the text form has the given rows.
func (c *cluster) portReport(rows ...string) admin.S3RDMAInfo {
	c.t.Helper()
	run := func(flags ...string) (out []byte) {
		args := c.inside(append([]string{c.bin, "admin", "info", "--dir", c.nodes[0].dir}, flags...)...)
		c.poll("admin info", func() (err error) {
			out, err = exec.Command(args[0], args[1:]...).Output()
			return err
		})
		return out
	}
	text := string(run("--verbose"))
	for _, row := range rows {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), row) {
			c.t.Errorf("admin info lacks %q:\n%s", row, text)
		}
	}
	var info admin.Info
	if err := json.Unmarshal(run("--json"), &info); err != nil || len(info.S3RDMA) == 0 {
		c.t.Fatalf("admin info --json: %+v, %v", info, err)
	}
	return info.S3RDMA[0]
}

// expectServedBy stores an object and reads it back over one transport.
func (c *cluster) expectServedBy(transport client.Transport) {
	c.t.Helper()
	cl := c.client(0, func(cfg *client.Config) { cfg.Transport = transport })
	body := random(testrand.Stream(c.t), 100_001)
	b := c.buffer(cl, len(body))
	copy(b.Bytes(), body)
	if res, err := cl.Put(c.t.Context(), "bucket", "key", b, len(body)); err != nil || !res.RDMA {
		c.t.Fatalf("PUT over %s: %+v, %v", transport, res, err)
	}
	clear(b.Bytes())
	if res, err := cl.Get(c.t.Context(), "bucket", "key", b, 0, 0); err != nil || !res.RDMA || !bytes.Equal(b.Bytes(), body) {
		c.t.Fatalf("GET over %s: %+v, %v", transport, res, err)
	}
}

func (c *cluster) awaitFailedSelfTests(want float64) {
	c.t.Helper()
	c.poll("the self-tests", func() error {
		if got := c.metric(0, "objstore_s3_rdma_self_test_failed"); got != want {
			return errorf("%v transports have failed, expected %v", got, want)
		}
		return nil
	})
}

func TestAPortThatFailsItsSelfTestDeclinesUntilItPasses(t *testing.T) {
	must.Succeed(t, double.SetFaults(needDevice(t), "error loopback 12 -1"))
	c := start(t, 1)
	cl := c.client(0, func(cfg *client.Config) { cfg.Transport = client.TransportDC })
	c.bucket(cl, "bucket")
	c.put("key", []byte("over HTTP"))
	token := c.token(c.buffer(cl, 100), 0, 100)
	expectDCDeclined := func() {
		t.Helper()
		for _, method := range []string{"GET", "PUT"} {
			if a := c.do(method, "/bucket/key", token); a.status != 501 || !a.is("501") || !bytes.Contains(a.body, []byte("<Reason>self_test</Reason>")) {
				t.Errorf("%s: %v, expected 501 with the reason self_test", method, a)
			}
		}
	}
	expectDCDeclined()
	info := c.portReport("declining n1 mlx5_0:1", "failed n1 mlx5_0:1 dc", "failed n1 mlx5_0:1 rc", "WRITE:")
	if p := info.Ports[0]; info.State != admin.S3RDMADeclining || p.Up || !strings.Contains(p.Reason, "self-test") {
		t.Errorf("with both transports failing: %+v", info)
	}

	c.faults("error dc-loopback 12 -1")
	c.awaitFailedSelfTests(1)
	for _, name := range []string{"bytes", "transfers", "work_requests", "connection_events", "address_handles", "probes", "failures"} {
		if v := c.metric(0, "objstore_s3_rdma_"+name+"_total"); v != 0 {
			t.Errorf("self-tests were counted as %v %s", v, name)
		}
	}
	expectDCDeclined()
	c.expectServedBy(client.TransportRC)
	if info := c.portReport("failed n1 mlx5_0:1 dc", "passed n1 mlx5_0:1 rc"); info.State != admin.S3RDMAServing || !info.Ports[0].Up {
		t.Errorf("with only DC failing: %+v", info)
	}

	c.faults()
	c.awaitFailedSelfTests(0)
	c.expectServedBy(client.TransportDC)
	logged, counted := strings.Count(c.nodes[0].said(), "RDMA self-test failed"), c.metric(0, "objstore_s3_rdma_self_test_failures_total")
	if logged != 2 || counted < 2 {
		t.Errorf("%d failures were logged and %v counted, expected one log line for each transport", logged, counted)
	}
}

func TestTheServersClassIsOnTheWire(t *testing.T) {
	c := start(t, 1, "OBJ_S3_RDMA_TRAFFIC_CLASS=106", "OBJ_S3_RDMA_SERVICE_LEVEL=3", double.EnvDevices+"=mlx5_0@10.77.0.1%servers")
	c.awaitFailedSelfTests(0)
	c.bucket(c.client(0, nil), "bucket")
	c.expectServedBy(client.TransportDC)
	c.expectServedBy(client.TransportRC)
	accesses, err := double.Accesses(c.fabric)
	must.Succeed(t, err)
	kinds := map[string]bool{}
	for _, a := range accesses {
		if a.By != c.nodes[0].Process.PID() {
			continue
		}
		kinds[a.Transport+" "+a.Op] = true
		if a.Requester.TrafficClass != 106 || a.Requester.SL != 3 {
			t.Errorf("%s %s was sent from %+v", a.Transport, a.Op, a.Requester)
		}
	}
	if len(kinds) != 4 {
		t.Errorf("saw %v, expected READs and WRITEs of both transports", kinds)
	}
	c.portReport("10.77.0.1 n1 mlx5_0:1 Ethernet servers 106 3 -")
}

func TestAHostWithBothLinkLayersReportsPartitionAndLossyClass(t *testing.T) {
	c := start(t, 1, "OBJ_S3_RDMA_INFINIBAND=trusted", "OBJ_S3_RDMA_PKEY=0x12",
		double.EnvDevices+"=mlx5_0@10.77.0.1%servers,mlx5_1@/lid=77/pkeys=0xffff+0x8012")
	c.awaitFailedSelfTests(0)
	c.portReport("Ethernet servers 0 0 no lossless class", "InfiniBand LID 77 P_Key 0x8012 0 0 -", "passed n1 mlx5_1:1 dc", "passed n1 mlx5_1:1 rc")
	if n := strings.Count(c.nodes[0].said(), "S3 over RDMA has no lossless class"); n != 1 {
		t.Errorf("%d warnings about the class, expected one", n)
	}
}

func TestAnInfiniBandOnlyNodeStartsAndNamesTheSetting(t *testing.T) {
	c := start(t, 1, "OBJ_S3_RDMA_DEVICES=mlx5_0", double.EnvDevices+"=mlx5_0@/lid=77")
	if info := c.portReport("OBJ_S3_RDMA_INFINIBAND=trusted"); info.State != admin.S3RDMADeclining || len(info.Ports) != 0 {
		t.Errorf("%+v", info)
	}
}
