package s3rdma

import (
	"net/http"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/edge/portprobe"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

// probeWith posts a probe for the port of a token, from the given source address.
func (c *cluster) probeWith(text, from string, headers ...string) answer {
	c.t.Helper()
	token, err := rdma.ParseToken(text)
	c.check(err)
	token.Size, token.RKey = 0, 0
	body := []byte(token.String())
	a, err := c.rawBody(c.t.Context(), 0, from, http.MethodPost, portprobe.Path, "", authtest.Hash(body), body, headers...)
	c.check(err)
	return a
}

func (c *cluster) connectionToken(cl *client.Client) string {
	c.t.Helper()
	conn, err := cl.Connect(c.t.Context())
	c.check(err)
	c.t.Cleanup(func() { _ = conn.Close() })
	token, err := conn.Token(c.buffer(cl, 1), 0, 1)
	c.check(err)
	return token
}

func TestPortProbesObeyTheAddressGuardsAndAlarmNobody(t *testing.T) {
	c := startWithPorts(t, "mlx5_0@10.77.0.1/firmware", "OBJ_S3_RDMA_TRAFFIC_CLASS=106")
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	dc, rc := c.token(c.buffer(cl, 1), 0, 1), c.connectionToken(cl)
	expect := func(a answer, status int, reason string) {
		t.Helper()
		if a.status != status || (reason != "" && !strings.Contains(string(a.body), "<Reason>"+reason+"<")) {
			t.Errorf("%v, expected %d %s", a, status, reason)
		}
	}
	for token, denial := range map[string]string{dc: "address", rc: "owner"} {
		expect(c.probeWith(token, clientAddr), 200, "")
		expect(c.probeWith(token, mismatched), 403, denial)
		expect(c.probeWith(token, clientAddr, "X-Forwarded-For", mismatched), 501, "proxy")
		c.faults("blackhole any 0 -1")
		expect(c.probeWith(token, clientAddr), 501, "no_answer")
		c.faults()
	}
	expect(c.probeWith(rc, clientAddr), 501, "connection")
	if a := c.probeWith(dc, clientAddr); a.header.Get("x-amz-rdma-traffic-class") != "106" {
		t.Errorf("%v with %v, expected the node's class", a, a.header)
	}
	if n := c.metric(0, `objstore_s3_rdma_port_probes_total{outcome="declined",reason="no_answer"}`); n != 2 {
		t.Errorf("%v probes were counted as unanswered, expected 2", n)
	}
	if strings.Contains(c.metricsText(0), portprobe.Op) {
		t.Error("probes are counted as S3 requests")
	}
	for line := range strings.Lines(c.nodes[0].said()) {
		if strings.Contains(line, clientAddr) && !strings.Contains(line, "level=INFO") {
			t.Errorf("a probe caused this line: %s", line)
		}
	}
}
