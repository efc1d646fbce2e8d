package e2e

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/testcluster"
)

// linkFault is one way to break the link between two machines.
type linkFault struct {
	name    string
	relayed float64 // how many of the two ends need a relay
	apply   func(c *lan, a, b *machine)
}

func linkFaults() []linkFault {
	oneWay := func(cut testcluster.Cut) func(*lan, *machine, *machine) {
		return func(c *lan, a, b *machine) { c.block(a, b, cut) }
	}
	return []linkFault{
		{"large packets", 2, oneWay(testcluster.Cut{LargerThan: 1400})},
		{"one port refuses", 1, oneWay(testcluster.Cut{Port: internodePort, Reject: true})},
		{"both ways", 2, (*lan).cutLink},
		{"one port is silent", 1, oneWay(testcluster.Cut{Port: internodePort})},
		{"one way", 2, oneWay(testcluster.Cut{})},
	}
}

// awaitLinks waits until the running nodes together count so many links of a port in a state.
func (c *lan) awaitLinks(port, state string, want float64) {
	c.tb.Helper()
	series := fmt.Sprintf(`objstore_cluster_links{port=%q,state=%q}`, port, state)
	c.await(fmt.Sprint(series, " to be ", want), func() error {
		var sum float64
		for _, m := range c.running() {
			n, err := nodeMetric(m.node, series)
			if err != nil {
				return err
			}
			sum += n
		}
		if sum != want {
			return fmt.Errorf("it is %v", sum)
		}
		return nil
	})
}

func (c *lan) awaitAllDirect() {
	c.tb.Helper()
	c.awaitLinks("internode", "direct", float64(len(c.all)*(len(c.all)-1)))
}

// startLinkLAN starts a cluster for link faults. Three nodes get the profile 2+1, so that every large PUT
// needs both links of its gateway. The drives are in memory, because a slow disk also fails requests.
func startLinkLAN(t *testing.T, o lanOptions) (*lan, *ledger) {
	o.driveBytes = 1 << 30
	c := startLAN(t, o)
	if o.nodes == 3 {
		c.run("admin", "profile", "set", "2+1", "--dir", c.dir)
		for _, m := range c.all {
			c.awaitStatus(m, "the profile 2+1", func(info *admin.Info) bool { return info.Profile == "2+1" })
		}
	}
	l := c.newLedger(4)
	l.awaitServing(c.all...)
	return c, l
}

func TestEveryNodeServesWhileALinkIsBroken(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c, l := startLinkLAN(t, lanOptions{nodes: 3})
	stop := l.load(c.all...)
	for i, fault := range linkFaults()[:3] {
		if i > 0 {
			c.heal()
			c.awaitAllDirect()
		}
		fault.apply(c, c.all[i], c.all[(i+1)%3])
		l.awaitServing(c.all...)
		c.awaitLinks("internode", "relayed", fault.relayed)
	}
	if _, err := l.put(c.all[0], l.buckets[0], 9<<20); err != nil { // streamed, not sent in one piece
		t.Error(err)
	}
	c.awaitLinks("gossip-tcp", "unreachable", 2)
	c.awaitLinks("gossip-udp", "unreachable", 2)
	stop()
	l.verify(c.all...)
}

// No request that begins 10 s after a fault may fail, neither while it lasts nor while the nodes return to
// the direct path.
func TestNoRequestFailsWhicheverLinkIsBroken(t *testing.T) {
	testcluster.Soak(t)
	for name, o := range map[string]lanOptions{
		"3 nodes": {nodes: 3}, "4 nodes": {nodes: 4}, "5 nodes": {nodes: 5},
		"plaintext shards": {nodes: 3, env: []string{"OBJ_SHARD_TLS=off"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if !testcluster.Isolate(t) {
				return
			}
			c, l := startLinkLAN(t, o)
			stop := l.load(c.all...)
			for i, a := range c.all {
				for _, b := range c.all[i+1:] {
					for _, fault := range linkFaults() {
						surviveLinkFault(t, c, l, fault, a, b)
					}
				}
			}
			stop()
			c.awaitHealthy()
			l.verify(c.all...)
		})
	}
}

func surviveLinkFault(t *testing.T, c *lan, l *ledger, fault linkFault, a, b *machine) {
	const allowance = 10 * time.Second
	c.awaitAllDirect()
	began := time.Now()
	fault.apply(c, a, b)
	retry.Pause(t.Context(), allowance)
	_ = l.round(c.all...) // recorded
	c.awaitLinks("internode", "relayed", fault.relayed)
	c.heal()
	c.awaitAllDirect()
	_ = l.round(c.all...)
	if err := errors.Join(l.failures(began.Add(allowance))...); err != nil {
		t.Fatalf("%s, from %s to %s:\n%v", fault.name, a.Name, b.Name, err)
	}
	var last time.Duration
	for _, r := range l.since(began) {
		if r.err != nil {
			last = max(last, r.began.Sub(began))
		}
	}
	t.Logf("%s, from %s to %s: %d early failures, the last one began after %.1f s", fault.name, a.Name, b.Name,
		len(l.failures(began)), last.Seconds())
}

func TestABrokenLinkIsBypassedAfterRestartsOfItsEndsAndItsRelay(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c, l := startLinkLAN(t, lanOptions{nodes: 4})
	stop := l.load(c.all...)
	c.cutLink(c.all[0], c.all[1])
	for _, m := range slices.Backward(c.all) {
		m.crash()
		l.awaitServing(c.running()...)
		c.boot(m)
		c.awaitLinks("internode", "relayed", 2)
		c.awaitLinks("internode", "direct", 10)
		l.awaitServing(c.all...)
	}
	stop()
	l.verify(c.all...)
}
