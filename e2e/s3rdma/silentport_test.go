package s3rdma

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

// The routes from a node's two ports to its client.
var (
	routesByMetric = []string{
		"route add " + clientAddr + " via 10.1.0.254 dev rail0 metric 101",
		"route add " + clientAddr + " via 10.2.0.254 dev rail1 metric 102",
	}
	routesBySource = []string{
		"rule add from 10.1.0.1 lookup 101", "route add default via 10.1.0.254 dev rail0 table 101",
		"rule add from 10.2.0.1 lookup 102", "route add default via 10.2.0.254 dev rail1 table 102",
	}
)

// twoPorts is one node with two ports, and clients that are behind a router for both.
type twoPorts struct {
	*cluster
	body    []byte
	clients []*client.Client // at one address, and used in turn: over RC each keeps one connection
	buffers []*client.Buffer
	turn    int
}

func startTwoPorts(t *testing.T, transport client.Transport, routes []string, env ...string) *twoPorts {
	t.Helper()
	c := &twoPorts{cluster: startWithPorts(t, "mlx5_0@10.1.0.1,mlx5_1@10.2.0.1", env...), body: random(testrand.Stream(t), 300_001)}
	c.ip("link add rail0 type veth peer name rail1", "link set rail0 up", "link set rail1 up",
		"addr add 10.1.0.1/24 dev rail0", "addr add 10.2.0.1/24 dev rail1",
		// Only HTTP keeps its direct way to the client.
		"addr add 10.77.0.1/32 dev servers", "addr del 10.77.0.1/24 dev servers",
		"rule add from 10.77.0.1 lookup 100", "route add 10.77.0.0/24 dev servers table 100")
	c.ip(routes...)
	for range 4 {
		cl := c.client(0, func(cfg *client.Config) { cfg.Transport = transport })
		c.clients, c.buffers = append(c.clients, cl), append(c.buffers, c.buffer(cl, len(c.body)))
	}
	c.bucket(c.clients[0], "bucket")
	c.put("there", c.body)
	c.awaitFailedSelfTests(0)
	return c
}

// ip runs commands of ip(8) in the nodes' network namespace.
func (c *cluster) ip(commands ...string) {
	c.t.Helper()
	for _, command := range commands {
		args := c.inside(append([]string{"ip"}, strings.Fields(command)...)...)
		testcluster.MustRun(c.t, exec.Command(args[0], args[1:]...))
	}
}

// attempt sends one request. The error says why RDMA did not carry its body.
func (c *twoPorts) attempt(op string) error {
	c.turn++
	cl := c.clients[c.turn%len(c.clients)]
	b := c.buffers[c.turn%len(c.clients)]
	ctx := c.t.Context()
	var res client.Result
	var err error
	clear(b.Bytes())
	switch op {
	case "PUT":
		copy(b.Bytes(), c.body)
		res, err = cl.Put(ctx, "bucket", "there", b, len(c.body)) // the next GET verifies it
	case "GET":
		res, err = cl.Get(ctx, "bucket", "there", b, 0, 0)
	case "batch":
		_, res, err = cl.GetBatch(ctx, "bucket", []client.BatchEntry{{Key: "there"}}, b)
	}
	if err == nil && !bytes.Equal(b.Bytes(), c.body) {
		c.t.Fatalf("a %s succeeded with wrong bytes", op)
	}
	if err == nil && !res.RDMA {
		return fmt.Errorf("the %s was declined: %s", op, res.Declined)
	}
	return err
}

// carried returns the bytes that the device has moved, for each port of the node.
func (c *twoPorts) carried() map[string]float64 {
	all, err := double.Accesses(c.fabric)
	c.check(err)
	byPort := map[string]float64{}
	for _, a := range all {
		if a.Status == 0 {
			byPort[a.Requester.Device] += float64(a.Bytes)
		}
	}
	return byPort
}

// expectBothPortsCarry sends enough requests that a fair coin misses 30 % once in a million runs.
func (c *twoPorts) expectBothPortsCarry(ops ...string) {
	c.t.Helper()
	for _, op := range ops {
		before := c.carried()
		for range 152 {
			c.check(c.attempt(op))
		}
		after := c.carried()
		first, second := after["mlx5_0"]-before["mlx5_0"], after["mlx5_1"]-before["mlx5_1"]
		share := first / (first + second)
		c.t.Logf("%s: mlx5_0 carried %.0f %%", op, 100*share)
		if !(share >= 0.3 && share <= 0.7) {
			c.t.Errorf("%s: the ports carried %v and %v bytes, expected at least 30 %% each", op, first, second)
		}
	}
}

// expectFirstAttemptsSucceed allows three failed transfers, and then one in twenty. The client must
// hide them all.
func (c *twoPorts) expectFirstAttemptsSucceed(ops ...string) {
	c.t.Helper()
	const requests = 150
	for i := range requests {
		c.check(c.attempt(ops[i%len(ops)]))
	}
	if failures := c.metric(0, "objstore_s3_rdma_failures_total"); failures > 3+requests/20 {
		c.t.Fatalf("%v of %d first attempts failed", failures, requests)
	}
}

func (c *twoPorts) expectSilent(port string) {
	c.t.Helper()
	c.poll("a failed retest", func() error {
		for range 10 {
			c.check(c.attempt("GET"))
		}
		if c.metric(0, "objstore_s3_rdma_port_silent") == 0 {
			return errors.New("no port is reported")
		}
		return nil
	})
	c.poll("a finding", func() error {
		args := c.inside(c.bin, "admin", "info", "--dir", c.nodes[0].dir)
		out, _ := exec.Command(args[0], args[1:]...).CombinedOutput() // the text decides
		if !strings.Contains(string(out), "RDMA port "+port+" reaches no client") {
			return fmt.Errorf("admin info says:\n%s", out)
		}
		return nil
	})
	info := c.portReport("silent n1 "+port, "port "+port+" of node n1 reaches no client; another port reaches client "+clientAddr)
	for _, p := range info.Ports {
		silent, noAnswers := c.metric(0, `objstore_s3_rdma_port_silent{port="`+p.Name+`"}`), p.Paths.NoAnswers
		if want := p.Name == port; (p.PathFault() != "") != want || (silent == 1) != want || (want && noAnswers == 0) {
			c.t.Errorf("%s has the paths %+v and the gauge %v, and only %s is silent", p.Name, p.Paths, silent, port)
		}
	}
	for _, message := range []string{"cause=no_answer client=" + clientAddr + " port=" + port, `avoiding it for this client" port=` + port} {
		if !strings.Contains(c.nodes[0].said(), message) {
			c.t.Errorf("the log lacks %q", message)
		}
	}
}

// checkSilentPort silences the port of the kernel's best route, and heals it.
func (c *twoPorts) checkSilentPort(ops ...string) {
	c.expectBothPortsCarry(ops...)

	c.nodeFaults(0, "blackhole any 0 -1 mlx5_0")
	c.expectFirstAttemptsSucceed(append(ops, "batch")...)
	c.expectSilent("mlx5_0:1")

	c.nodeFaults(0)
	before := c.carried()["mlx5_0"]
	c.poll("traffic to return", func() error {
		for range 20 {
			c.check(c.attempt("GET"))
		}
		if c.carried()["mlx5_0"] == before {
			return errors.New("mlx5_0 carries nothing")
		}
		return nil
	})
	c.expectBothPortsCarry("GET")
	for _, p := range c.portReport("serving n1 mlx5_0:1").Ports {
		if p.PathFault() != "" || p.Paths.Bytes == 0 {
			c.t.Errorf("after healing, %s has the paths %+v", p.Name, p.Paths)
		}
	}
}

func TestDCAvoidsASilentPortUntilItHeals(t *testing.T) {
	startTwoPorts(t, client.TransportDC, routesByMetric).checkSilentPort("PUT", "GET")
}

func TestRCAvoidsASilentPortUntilItHeals(t *testing.T) {
	startTwoPorts(t, client.TransportRC, routesBySource).checkSilentPort("PUT", "GET")
}

func TestDirectPlacementAvoidsASilentPortUntilItHeals(t *testing.T) {
	c := startTwoPorts(t, client.TransportDC, routesBySource, "OBJ_S3_RDMA_DIRECT=on")
	c.checkSilentPort("GET")
	if d := c.portReport().Direct; d.All <= 20*(d.Partly+d.None) {
		t.Errorf("%+v, expected that nearly every GET was placed", d)
	}
}
