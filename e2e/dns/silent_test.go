package dns

import (
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

func TestSilentNameServersFailNoRequestAndBreakNoLink(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := newCluster(t, 4, defaultTimeouts)
	c.form()
	restarted := c.nodes[3]
	checkLinks := c.watchLinks()

	c.dns.set(silent, answering)
	c.restartUnderLoad(restarted)
	c.burst()
	c.awaitNotice("")
	checkLinks(restarted)

	// The other nodes must dial the restarted one anew, and have nobody to ask.
	c.dns.set(silent, silent)
	c.giveHostsFile(restarted, c.nodes...)
	c.restartUnderLoad(restarted)
	c.burst()
	c.awaitHealthy()
	if testcluster.SoakSize(false, true) { // a lookup takes 20 s to fail
		c.awaitNotice("no name server answered in time")
		c.burst()
	}
	checkLinks(restarted)
}

func TestNodesJoinWhileTheFirstNameServerIsSilent(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := newCluster(t, 3, defaultTimeouts)
	c.dns.set(silent, answering)
	c.form()
	c.burst()
}

func TestFailingLookupsAreReportedAsSuchUntilTheyEnd(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := newCluster(t, 4, shortTimeouts)
	c.form()
	restarted := c.nodes[3]
	checkLinks := c.watchLinks()
	for _, fault := range []struct {
		mode  int32
		cause string
	}{{denying, "no such name"}, {failing, "server misbehaving"}, {silent, "no name server answered in time"}} {
		c.dns.set(fault.mode, fault.mode)
		c.burst()
		c.awaitNotice(fault.cause)
	}
	checkLinks()

	c.dns.set(failing, failing)
	c.stop(restarted)
	c.wantRefusal(restarted, "--internode: DNS lookup of n4.test failed")

	// The node can start, but reaches n3 only through a relay.
	c.giveHostsFile(restarted, c.nodes[0], c.nodes[1], restarted)
	c.start(restarted)
	health := c.awaitStatus(c.nodes[0], "the fault", func(h admin.Health) bool {
		return h.Summary == "node n4 cannot resolve the host name of node n3"
	})
	if slices.ContainsFunc(health.All(), func(f admin.Finding) bool { return strings.Contains(f.Advice(), "firewall") }) {
		t.Errorf("status blames a firewall: %+v", health.All())
	}
	// The log comes from a periodic check, so the fault must last until that check has seen it.
	c.awaitLog(restarted, "cannot resolve a node's host name")
	c.dns.set(answering, answering)
	c.awaitNotice("")
	c.awaitLog(restarted, "a node's host name resolves again")
}
