package dns

import (
	"testing"

	"objstore/internal/test/testcluster"
)

func TestNodesFollowNamesThatMove(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := newCluster(t, 4, repeatedQueries)
	for _, n := range c.nodes { // nothing listens on the first address, and the last has no route
		c.dns.publish(n.Host, "::1", n.ip, "192.0.2.1")
	}
	c.form()
	c.dns.set(silent, answering)

	// One node moves to a new address, and another takes its old one.
	mover, successor := c.nodes[2], c.nodes[3]
	c.stop(mover)
	old := mover.ip
	mover.ip = "127.0.1.9"
	c.dns.publish(mover.Host, mover.ip)
	c.start(mover)
	c.awaitHealthy()
	c.stop(successor)
	successor.ip = old
	c.dns.publish(successor.Host, old)
	c.start(successor)
	c.awaitHealthy()
	c.burst()

	// The first node moves again, and its name lists the other node's address before its own.
	c.stop(mover)
	mover.ip = "127.0.1.10"
	c.dns.publish(mover.Host, old, mover.ip)
	c.giveHostsFile(mover, mover)
	c.start(mover)
	c.awaitHealthy()
	c.burst()
}
