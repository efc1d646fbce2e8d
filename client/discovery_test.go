package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/internal/edge/portprobe"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

// Ports of the host, as probingNode names them. The first is the best guess without probes.
const (
	fastPort = "10.5.0.1"
	slowPort = "10.1.0.1"
	lidPort  = "lid"
)

// probingNode answers probes and transfers by port, and counts them.
type probingNode struct {
	released bool // it does not list the feature

	mu      sync.Mutex
	answers map[string]http.HandlerFunc // by "KIND PORT" or "KIND"; the default is success
	seen    map[string]int              // likewise; the kinds are probe, transfer and plain
}

func newProbingNode() *probingNode {
	return &probingNode{answers: map[string]http.HandlerFunc{}, seen: map[string]int{}}
}

func (n *probingNode) on(what string, answer http.HandlerFunc) *probingNode {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.answers[what] = answer
	return n
}

func (n *probingNode) count(what string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seen[what]
}

func (n *probingNode) expect(t *testing.T, what string, want int) {
	t.Helper()
	if got := n.count(what); got != want {
		t.Errorf("%s: %d requests, expected %d", what, got, want)
	}
}

func (n *probingNode) serve(w http.ResponseWriter, r *http.Request) {
	if !n.released {
		w.Header().Set(featuresHeader, portprobe.Feature)
	}
	body, _ := io.ReadAll(r.Body)
	kind, text := "transfer", r.Header.Get(tokenHeader)
	nonce := ""
	if r.URL.Path == portprobe.Path {
		kind = "probe"
		text, nonce, _ = strings.Cut(string(body), " ")
	}
	token, err := rdma.ParseToken(text)
	port := verbs.GID(token.GID).Addr().String()
	if err != nil {
		kind = "plain"
		port, _, _ = strings.Cut(r.RemoteAddr, ":")
	} else if token.LID != 0 && (kind != "probe" || len(nonce) == 2*portprobe.NonceBytes) {
		port = lidPort
	}
	answer := succeed
	n.mu.Lock()
	for _, what := range []string{kind, kind + " " + port} {
		n.seen[what]++
		if n.answers[what] != nil {
			answer = n.answers[what]
		}
	}
	n.mu.Unlock()
	answer(w, r)
}

func declineProbe(reason string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotImplemented)
		fmt.Fprintf(w, "<Error><Code>NotImplemented</Code><Reason>%s</Reason></Error>", reason)
	}
}

// probingClient has the host's four DC ports, unless cfg names one. No retest is due by itself.
func probingClient(t *testing.T, cfg Config, nodes ...*probingNode) *Client {
	t.Helper()
	for _, n := range nodes {
		server := httptest.NewServer(http.HandlerFunc(n.serve))
		t.Cleanup(server.Close)
		cfg.Endpoint += server.URL + ","
	}
	cfg.Transport = TransportDC
	c := newTestClient(t, cfg)
	c.nodes.mu.next, c.nodes.timing = 0, healthTiming{time.Hour, time.Hour, time.Hour, time.Hour, time.Hour}
	return c
}

// skipDiscovery leaves the first probes to the first transfer, whose node a test can foresee.
func skipDiscovery(c *Client) *Client {
	done := make(chan struct{})
	close(done)
	c.nodes.mu.discovered, c.nodes.mu.searchedAt = done, time.Now().Add(time.Hour)
	return c
}

func makeRetestsDue(c *Client) {
	c.nodes.background.Wait()
	for _, n := range c.nodes.all() {
		for _, k := range n.links {
			k.probes.retestAt, k.rail.probes.retestAt = time.Time{}, time.Time{}
			k.health.retryAt, k.rail.health.retryAt = time.Time{}, time.Time{}
		}
	}
}

// expectReads reads once for each word, which is "rdma" or a decline. Probes end between the reads.
func expectReads(t *testing.T, c *Client, outcomes string) {
	t.Helper()
	for i, want := range strings.Fields(outcomes) {
		res, err := c.Get(t.Context(), "bucket", "key", bufferOf(t, c, 100), 0, 0)
		if err != nil || res.RDMA != (want == "rdma") || (!res.RDMA && res.Declined != want) {
			t.Fatalf("read %d: %+v, %v, expected %s", i, res, err, want)
		}
		c.nodes.background.Wait()
	}
}

func TestNothingDependsOnAPortThatHasNotAnswered(t *testing.T) {
	n := newProbingNode().on("probe", hang).on("probe "+lidPort, succeed)
	c := probingClient(t, Config{}, n)
	b := bufferOf(t, c, 100)
	if b.region.home.device.Name != "mlx5_0" || registrations(c) != 1 || !strings.HasPrefix(c.Adapter(), "mlx5_0") {
		t.Errorf("%d registrations, the first with %s; the adapter is %s", registrations(c), b.region.home, c.Adapter())
	}
	if token, err := b.Token(0, 1); err != nil || !strings.Contains(token, ":0005:") {
		t.Errorf("the token %s, %v", token, err)
	}
	repeat(t, c, "head", 1)
	repeat(t, c, "get", 4)
	n.expect(t, "transfer "+lidPort, 4)
	n.expect(t, "plain 127.0.0.1", n.count("plain"))
}

func TestEachPortIsProbedOnceForAllNodesAndRequests(t *testing.T) {
	n := newProbingNode().on("probe "+fastPort, declineProbe("no_answer")).on("probe "+lidPort, declineProbe("other_host"))
	c := skipDiscovery(probingClient(t, Config{}, n, n, n, n))
	pieceBytes := c.partBytes(1 << 30)
	var readers sync.WaitGroup
	for range 16 {
		readers.Go(func() { repeat(t, c, "get", 2) })
	}
	readers.Wait()
	c.nodes.background.Wait()
	for what, want := range map[string]int{"probe": 4, "transfer": 32, "transfer " + fastPort: 0, "transfer " + lidPort: 0} {
		n.expect(t, what, want)
	}
	if c.partBytes(1<<30) != pieceBytes {
		t.Error("the probes have changed the parts of an upload, and so its ETag")
	}
}

func TestAHungNodeDoesNotStallTheFirstBuffer(t *testing.T) {
	c := probingClient(t, Config{}, newProbingNode().on("plain", hang), newProbingNode())
	if bufferOf(t, c, 1).region.home == nil {
		t.Errorf("no port has answered: %+v", c.Rails())
	}
}

func TestAProbeThatHangsIsRepeatedAtAnotherNodeAndItsWaiterCanLeave(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	hung := newProbingNode().on("probe", func(w http.ResponseWriter, r *http.Request) {
		cancel()
		hang(w, r)
	})
	c := probingClient(t, Config{Device: "mlx5_3"}, hung, newProbingNode())
	c.nodes.timing.checkEvery = time.Millisecond
	if _, err := c.Get(ctx, "bucket", "key", bufferOf(t, c, 1), 0, 0); !errors.Is(err, context.Canceled) {
		t.Errorf("the cancelled read: %v", err)
	}
	if r := repeat(t, c, "get", 1)[0]; r.Bytes != 1 || r.Failures != 0 {
		t.Errorf("%+v", r)
	}
}

func TestWithoutAnAnswerBodiesUseHTTPUntilARetestAtTheNextNodeSucceeds(t *testing.T) {
	first, retest := newProbingNode().on("probe", declineProbe("no_answer")), make(chan struct{})
	second := newProbingNode().on("probe", func(http.ResponseWriter, *http.Request) { <-retest })
	c := skipDiscovery(probingClient(t, Config{}, first, second))
	expectReads(t, c, "no_answer no_answer no_answer no_answer")
	_, noToken := bufferOf(t, c, 1).Token(0, 1)
	if !strings.Contains(fmt.Sprint(c.NoRDMA()), "mlx5_0:1, mlx5_1:1, mlx5_1:2, mlx5_3:1: no_answer") || noToken == nil || registrations(c) > 0 {
		t.Errorf("%v; %v; %d registrations", c.NoRDMA(), noToken, registrations(c))
	}
	makeRetestsDue(c)
	repeat(t, c, "get", 2) // they do not wait for the retests
	close(retest)
	c.nodes.background.Wait()
	first.expect(t, "probe", 4)
	second.expect(t, "probe", 4)
	repeat(t, c, "get", 2)
	if second.count("transfer") != 1 {
		t.Errorf("after the retests: %+v", c.Rails())
	}
	must(t, c.NoRDMA())
}

func TestTokensAloneGetARetestAtAnotherNode(t *testing.T) {
	c := skipDiscovery(probingClient(t, Config{}, newProbingNode().on("probe", declineProbe("no_answer")), newProbingNode()))
	expectReads(t, c, "no_answer")
	b := bufferOf(t, c, 1)
	makeRetestsDue(c)
	testwait.Until(t, "a token", func() bool {
		_, err := b.Token(0, 1)
		return err == nil
	})
}

func TestOneNodesRefusalDoesNotHoldForTheOthers(t *testing.T) {
	off := newProbingNode().on("probe", declineProbe("off"))
	c := probingClient(t, Config{Device: "mlx5_3"}, off, newProbingNode())
	expectReads(t, c, "off rdma off rdma")
	off.on("probe", succeed)
	expectReads(t, c, "off rdma")
	makeRetestsDue(c)
	expectReads(t, c, "rdma rdma")
}

func TestAProbesErrorIsReturnedButNotRemembered(t *testing.T) {
	for _, failure := range []http.HandlerFunc{refuse(403, "SignatureDoesNotMatch"), hangUp} {
		n := newProbingNode().on("probe", failure)
		c := probingClient(t, Config{}, n)
		if err := runOperation(t, c, "put"); err == nil {
			t.Error("the upload succeeded")
		}
		n.expect(t, "transfer", 0)
		n.on("probe", succeed)
		expectReads(t, c, "rdma")
	}
}

func TestAProbeIsRepeatedAfterSlowDown(t *testing.T) {
	n := newProbingNode()
	n.on("probe", func(w http.ResponseWriter, r *http.Request) {
		n.on("probe", succeed)
		refuse(503, "SlowDown")(w, r)
	})
	expectReads(t, probingClient(t, Config{Device: "mlx5_3"}, n), "rdma")
}

func TestAProbeThatEndsInTheQueueOfABusyNodeIsADecline(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n := newProbingNode()
	n.on("probe", func(w http.ResponseWriter, r *http.Request) {
		n.on("probe", func(w http.ResponseWriter, r *http.Request) {
			cancel()
			hang(w, r)
		})
		refuse(503, "SlowDown")(w, r)
	})
	c := probingClient(t, Config{Device: "mlx5_3"}, n)
	at := c.nodes.all()[0]
	if _, err := c.probe(ctx, at, at.links[0]); declineIn(err) == nil {
		t.Errorf("%v, expected a decline", err)
	}
}

func TestABusyNodeIsNotAskedAgainForAPortThatIsNotNeeded(t *testing.T) {
	n := newProbingNode().on("probe "+slowPort, declineProbe("no_answer"))
	c := probingClient(t, Config{Adapters: twoRails}, n)
	expectReads(t, c, "rdma")
	n.on("probe "+slowPort, refuse(503, "SlowDown"))
	makeRetestsDue(c)
	expectReads(t, c, "rdma")
	n.expect(t, "probe "+slowPort, 2)
}

func TestAPolicyThatForbidsProbesLeavesTheVerdictToTheTransfer(t *testing.T) {
	n := newProbingNode().on("probe", refuse(403, "AccessDenied"))
	c := probingClient(t, Config{Device: "mlx5_3"}, n)
	expectReads(t, c, "rdma rdma")
	n.expect(t, "probe", 1)
	n.on("transfer", refuse(403, "AccessDenied"))
	if err := runOperation(t, c, "get"); err == nil {
		t.Error("a forbidden read succeeded")
	}
}

func TestRefusedAddressesOfOffRoutePortsFailNoRequest(t *testing.T) {
	n := newProbingNode().on("probe", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<Error><Code>AccessDenied</Code><Reason>address</Reason></Error>")
	})
	c := skipDiscovery(probingClient(t, Config{Adapters: twoRails}, n))
	for _, rail := range c.nodes.rails {
		rail.onRoute = false
	}
	expectReads(t, c, "address address address")
	n.expect(t, "probe", 2)
	if got := fmt.Sprint(c.NoRDMA()); strings.Count(got, "AccessDenied") != 1 || strings.Count(got, "mlx5_") != 2 {
		t.Errorf("%v, expected the refusal of each port", c.NoRDMA())
	}
	n.on("probe", succeed)
	makeRetestsDue(c)
	testwait.Until(t, "a transfer", func() bool {
		must(t, runOperation(t, c, "get"))
		return n.count("transfer") > 0
	})
}

func TestOnlyAProbeEndsASuspension(t *testing.T) {
	broken, healthy := newProbingNode(), newProbingNode()
	c := skipDiscovery(probingClient(t, Config{Adapters: twoRails}, broken, healthy, healthy))
	expectReads(t, c, "rdma")
	const transfer, probe = "transfer " + slowPort, "probe " + slowPort
	failed := broken.count(transfer) + 1
	broken.on(transfer, withReason(500, "InternalError", "no_answer")).on(probe, declineProbe("no_answer"))
	for range 3 {
		expectReads(t, c, strings.Repeat("rdma ", 6))
		makeRetestsDue(c)
	}
	broken.expect(t, transfer, failed)
	broken.expect(t, probe, 3)
	healthy.expect(t, "probe", 0)
	broken.on(transfer, succeed).on(probe, succeed)
	testwait.Until(t, "the link to be used again", func() bool {
		expectReads(t, c, "rdma")
		return broken.count(transfer) > failed
	})
}

func TestAReleasedNodeGetsNoProbeAndNoPortThatFailedOne(t *testing.T) {
	for outcomes, answer := range map[string]http.HandlerFunc{"rdma ": succeed, "no_answer ": declineProbe("no_answer")} {
		current, old := newProbingNode().on("probe", declineProbe("no_answer")).on("probe "+lidPort, answer), newProbingNode()
		old.released = true
		c := skipDiscovery(probingClient(t, Config{}, current, old))
		expectReads(t, c, strings.Repeat(outcomes, 4))
		makeRetestsDue(c)
		expectReads(t, c, strings.Repeat(outcomes, 4))
		old.expect(t, "probe", 0)
		old.expect(t, "transfer", old.count("transfer "+lidPort))
	}
}

func TestAProxyThatBlocksProbesLeavesTheAssumedPorts(t *testing.T) {
	n := newProbingNode().on("probe", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Del(featuresHeader)
		w.WriteHeader(http.StatusNotFound)
	})
	expectReads(t, probingClient(t, Config{}, n), "rdma rdma rdma rdma")
	n.expect(t, "transfer "+lidPort, 0)
}

func TestAPolicyMayAllowOnlyThePrimaryRailsAddress(t *testing.T) {
	denied := refuse(403, "AccessDenied")
	n := newProbingNode().on("plain", denied).on("plain "+fastPort, succeed).on("transfer", denied).on("transfer "+fastPort, succeed)
	c := probingClient(t, Config{}, n)
	must(t, runOperation(t, c, "head"))
	expectReads(t, c, "rdma rdma rdma")
}

func TestAPortInUseKeepsItsClassAndItsReplacedTarget(t *testing.T) {
	rail := probingClient(t, Config{Device: "mlx5_3"}, newProbingNode()).nodes.rails[0]
	for _, class := range []uint8{106, 160} {
		must(t, rail.adoptClass(&rdma.PathOptions{TrafficClass: class}, true))
	}
	if class := rail.state.Load().path().TrafficClass; class != 106 || len(rail.update.targets) != 2 {
		t.Errorf("class %d with %d targets", class, len(rail.update.targets))
	}
	for class := range uint8(2 * maxTargets) {
		must(t, rail.adoptClass(&rdma.PathOptions{TrafficClass: class}, false))
	}
	if n := len(rail.update.targets); n != maxTargets {
		t.Errorf("%d targets are open", n)
	}
}
