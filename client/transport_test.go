package client

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"objstore/internal/edge/portprobe"
	"objstore/internal/ident"
	"objstore/internal/verbs/double"
	"objstore/s3/rdma"
)

// What a transportNode does with DC, besides the reasons of declines.
const (
	dcWorks      = ""
	dcOtherMTU   = "mtu"
	dcHiddenMTU  = "hidden mtu" // as a release that states no MTU
	dcOtherKey   = "no_answer"
	dcSilentOnce = "silent once"
)

// transportNode serves uploads over DC and RC, and records its requests.
type transportNode struct {
	mu         sync.Mutex
	dc         string
	otherPorts uint8
	rcRefusals []string // the reasons for the next probes and transfers over RC
	seen       []string
}

func (n *transportNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w.Header().Set(featuresHeader, portprobe.Feature)
	body, _ := io.ReadAll(r.Body)
	text, suffix := r.Header.Get(tokenHeader), ""
	if r.URL.Path == portprobe.Path {
		text, suffix = string(body), "?"
	}
	token, err := rdma.ParseToken(text)
	switch {
	case r.URL.Path == livePath:
	case r.URL.Path == rdma.ConnectPath:
		n.seen = append(n.seen, "connect")
		side, _ := rdma.ParseOffer(string(body))
		for name, value := range (rdma.PathOptions{OtherPorts: n.otherPorts}).Headers() {
			w.Header().Set(name, value)
		}
		fmt.Fprint(w, rdma.Answer{Node: 1, Conn: ident.New(), Side: side})
	case err != nil:
		n.seen = append(n.seen, "http")
	case token.Kind == rdma.DC:
		n.seen = append(n.seen, "dc"+suffix)
		n.answerDC(suffix != "", w, r)
	default:
		n.seen = append(n.seen, "rc"+suffix)
		if len(n.rcRefusals) == 0 {
			succeed(w, r)
			return
		}
		declineWith(n.rcRefusals[0], w, r)
		n.rcRefusals = n.rcRefusals[1:]
	}
}

func (n *transportNode) answerDC(probe bool, w http.ResponseWriter, r *http.Request) {
	reason := n.dc
	switch n.dc {
	case dcWorks:
		w.Header().Set(portprobe.HeaderMTU, "4096")
	case dcOtherMTU:
		w.Header().Set(portprobe.HeaderMTU, "1024")
	case dcHiddenMTU:
		reason = reasonMTU
	case dcSilentOnce:
		reason, n.dc = reasonNoAnswer, dcWorks
	}
	switch {
	case reason == "" || (probe && reason == reasonMTU):
		succeed(w, r)
	case !probe && (reason == reasonMTU || reason == reasonNoAnswer):
		withReason(500, "InternalError", reason)(w, r)
	default:
		declineWith(reason, w, r)
	}
}

func declineWith(reason string, w http.ResponseWriter, r *http.Request) {
	w.Header().Set(replyHeader, "501")
	declineProbe(reason)(w, r)
}

func (n *transportNode) setDC(dc string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dc = dc
}

// expect compares the requests since the last call. Probes end in a question mark.
func (n *transportNode) expect(t *testing.T, want string) {
	t.Helper()
	if got := n.take(); got != want {
		t.Errorf("the node got %q, expected %q", got, want)
	}
}

func (n *transportNode) take() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	seen := strings.Join(n.seen, " ")
	n.seen = nil
	return seen
}

func transportClient(t *testing.T, cfg Config, nodes ...*transportNode) *Client {
	t.Helper()
	double.Need(t)
	var handlers []http.HandlerFunc
	for _, n := range nodes {
		handlers = append(handlers, n.ServeHTTP)
	}
	c := skipDiscovery(clientOf(t, cfg, handlers...))
	for _, n := range c.nodes.all() {
		n.features.Store(&features{probes: true})
	}
	return c
}

// upload sends one upload to each node in turn, and lets the probes end after each.
func upload(t *testing.T, c *Client) {
	t.Helper()
	for range c.nodes.all() {
		must(t, runOperation(t, c, "part"))
		c.nodes.background.Wait()
	}
}

func makeDCRetestsDue(c *Client) {
	for _, n := range c.nodes.all() {
		for _, k := range n.links {
			if p := k.noDC.Load(); p != nil {
				k.noDC.Store(&dcProblem{cause: p.cause})
			}
		}
	}
}

func expectWarning(t *testing.T, c *Client, part string) {
	t.Helper()
	if err := c.TransportWarning(); (err == nil) != (part == "") || !strings.Contains(fmt.Sprint(err), part) {
		t.Errorf("the warning is %v, expected %q", err, part)
	}
}

func TestALinkUsesRCWhileDCCannotWork(t *testing.T) {
	for _, c := range []struct{ dc, atStart, later, warning string }{
		{dcOtherMTU, "dc? connect rc? rc", "dc connect rc", "MTU is 1024, and this port's is 4096"},
		{dcHiddenMTU, "dc? dc connect rc", "dc connect rc", "500 InternalError"},
		{dcOtherKey, "dc? connect rc? dc? rc", "dc dc? connect rc? dc? rc", "OBJ_S3_RDMA_DC_KEY"},
		{"no_device", "dc? connect rc? rc", "dc connect rc", "501"},
		{"self_test", "dc? connect rc? rc", "dc connect rc", "501"},
		{"port_down", "dc? connect rc? rc", "dc connect rc", "501"},
		{"unreachable", "dc? connect rc? rc", "dc connect rc", "501"},
		{"lid", "dc? connect rc? rc", "dc connect rc", "501"},
	} {
		t.Run(c.dc, func(t *testing.T) {
			n := &transportNode{dc: c.dc}
			client := transportClient(t, Config{}, n)
			upload(t, client)
			upload(t, client)
			n.expect(t, c.atStart+" rc")
			expectWarning(t, client, c.warning)

			makeDCRetestsDue(client)
			upload(t, client)
			if seen := n.take(); strings.Count(seen, "dc?") != 1 || strings.Contains(seen, "connect") {
				t.Errorf("a retest took %q", seen)
			}
			if c.dc != dcHiddenMTU {
				upload(t, client)
				n.expect(t, "rc")
			}

			n.setDC(dcWorks)
			makeDCRetestsDue(client)
			upload(t, client)
			n.take()
			upload(t, client)
			n.expect(t, "dc")
			expectWarning(t, client, "")

			n.setDC(c.dc)
			must(t, client.nodes.all()[0].links[0].conns.closeFree())
			upload(t, client)
			upload(t, client)
			n.expect(t, c.later+" rc")
		})
	}
}

func TestDCStaysIfItIsForcedOrRCIsNoBetter(t *testing.T) {
	for name, c := range map[string]struct {
		transport Transport
		node      *transportNode
		requests  string
	}{
		"it works":                 {TransportAny, &transportNode{}, "dc? dc"},
		"it is forced":             {TransportDC, &transportNode{dc: dcOtherKey}, "dc? http"},
		"the path has recovered":   {TransportAny, &transportNode{dc: dcSilentOnce}, "dc? connect rc? dc? dc"},
		"RC gets no answer either": {TransportAny, &transportNode{dc: dcOtherKey, rcRefusals: []string{"no_answer"}}, "dc? connect rc? http"},
		"RDMA is off":              {TransportAny, &transportNode{dc: "off"}, "dc? http"},
	} {
		t.Run(name, func(t *testing.T) {
			client := transportClient(t, Config{Transport: c.transport}, c.node)
			upload(t, client)
			c.node.expect(t, c.requests)
			expectWarning(t, client, "")
		})
	}
}

func TestOnlyTheNodesThatDifferGetRC(t *testing.T) {
	for _, dc := range []string{dcOtherMTU, dcOtherKey} {
		odd, alsoOdd := &transportNode{dc: dc}, &transportNode{dc: dc}
		ordinary := &transportNode{}
		c := transportClient(t, Config{}, odd, alsoOdd, ordinary)
		upload(t, c)
		if seen := alsoOdd.take(); strings.Contains(seen+" ", "dc ") {
			t.Errorf("%s: after the first node's answer, the second got %q", dc, seen)
		}
		odd.take()
		ordinary.take()
		upload(t, c)
		odd.expect(t, "rc")
		alsoOdd.expect(t, "rc")
		ordinary.expect(t, "dc")

		c = transportClient(t, Config{}, ordinary, odd)
		upload(t, c)
		upload(t, c)
		ordinary.expect(t, "dc? dc dc")
		if seen := odd.take(); !strings.HasSuffix(seen, " rc rc") || c.Nodes()[1].Failures > 0 {
			t.Errorf("%s: the second node got %q, and has the status %+v", dc, seen, c.Nodes()[1])
		}
	}
}

func TestAPortThatNeverAnsweredGetsNoConnectionOnceDCWorks(t *testing.T) {
	n := &transportNode{}
	c := transportClient(t, Config{Adapters: twoRails}, n)
	at := c.nodes.all()[0]
	_, err := c.probe(t.Context(), at, at.links[0])
	must(t, err)
	n.setDC(dcOtherKey)
	if _, err := c.probe(t.Context(), at, at.links[1]); declineIn(err) == nil {
		t.Errorf("%v, expected a decline", err)
	}
	n.expect(t, "dc? dc?")

	at.links[1].rail.answered = true
	_, err = c.probe(t.Context(), at, at.links[1])
	must(t, err)
	n.expect(t, "dc? connect rc? dc?")
}

func TestAProbeOverRCTriesEachPortOfTheNodeOnce(t *testing.T) {
	for _, c := range []struct {
		otherPorts     uint8
		silent, probes int
		carrier        string
	}{{1, 0, 1, "rc"}, {1, 1, 2, "rc"}, {1, 9, 2, "http"}, {0, 1, 1, "http"}, {200, 9, 1 + maxOtherPorts, "http"}} {
		n := &transportNode{otherPorts: c.otherPorts, rcRefusals: strings.Fields(strings.Repeat("no_answer ", c.silent))}
		upload(t, transportClient(t, Config{Transport: TransportRC}, n))
		n.expect(t, strings.Repeat("connect rc? ", c.probes)+c.carrier)
	}
}

func TestAnUnansweredTransferIsRepeatedOnceIfAProbePasses(t *testing.T) {
	n := newProbingNode()
	c := probingClient(t, Config{Device: "mlx5_3"}, n)
	silent := withReason(500, "InternalError", "no_answer")
	n.on("transfer", func(w http.ResponseWriter, r *http.Request) {
		n.on("transfer", succeed)
		silent(w, r)
	})
	expectReads(t, c, "rdma")
	n.on("transfer", silent)
	if err := runOperation(t, c, "get"); reasonOf(err) != "no_answer" {
		t.Errorf("%v, expected the second failure", err)
	}
	n.expect(t, "transfer", 4)
}

func TestARequestOutlastsTwoEndedConnections(t *testing.T) {
	for ended, carrier := range map[int]string{2: "", 3: " http"} {
		n := &transportNode{}
		c := transportClient(t, Config{Transport: TransportRC}, n)
		upload(t, c)
		n.take()
		n.mu.Lock()
		n.rcRefusals = strings.Fields(strings.Repeat("connection ", ended))
		n.mu.Unlock()
		upload(t, c)
		n.expect(t, "rc connect rc connect rc"+carrier)
	}
}
