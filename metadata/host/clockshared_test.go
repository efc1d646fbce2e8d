package host

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
)

// driveSender sends a batch to every host of a node. A host ignores messages for other replicas.
type driveSender struct {
	clusterSender
	nodes []ident.Node
}

func (s *driveSender) SendRaft(to ident.Node, batch []byte) (sent bool) {
	for i, node := range s.nodes {
		if node == to && s.clusterSender.SendRaft(ident.Node(i+1), slices.Clone(batch)) {
			sent = true
		}
	}
	return sent
}

// newDriveCluster starts a group whose host i+1 is a drive of nodes[i]. It fails the test if an entry gets a wrong time.
func newDriveCluster(t *testing.T, nodes ...ident.Node) *cluster {
	var wrong atomic.Int64
	c := newCluster(t, len(nodes), func(n ident.Node, cfg *Config) {
		sender, _ := cfg.Sender.(clusterSender)
		cfg.Node, cfg.Sender = nodes[n-1], &driveSender{sender, nodes}
		cfg.StateMachines = func(ident.Group) StateMachine { return &stampChecker{wrong: &wrong} }
	})
	t.Cleanup(func() {
		if n := wrong.Load(); n > 0 {
			t.Errorf("%d entries were stamped with a wrong time", n)
		}
	})
	var members []Member
	for i, node := range nodes {
		members = append(members, Member{Replica: replicaOf(ident.Node(i + 1)), Node: node})
	}
	for n, h := range c.hosts {
		mustSucceed(t, h.Bootstrap(c.ctx(), c.group, replicaOf(n), members))
	}
	c.set(1, 1, "a")
	return c
}

func TestANodeWithMostVotersAcceptsWritesAfterRestartingAlone(t *testing.T) {
	t.Parallel()
	c := newDriveCluster(t, 1, 1, 2)
	for n := range c.hosts {
		c.close(n)
	}
	c.open(1)
	c.open(2)
	c.set(2, 2, "a")
}

func TestTheDrivesOfANodeWithAWrongClockHaveOneVote(t *testing.T) {
	t.Parallel()
	c := newDriveCluster(t, 1, 1, 2, 3, 3)
	c.until("node 3 to lead", func() bool {
		l := c.leader()
		if l.cfg.Node != 3 {
			_ = l.TransferLeadership(c.ctx(), c.group, replicaOf(5)) // tried again if it fails
		}
		return l.cfg.Node == 3
	})
	c.set(2, 2, "a")
	c.settled("a", 2, 1, 2, 3, 4, 5)
	c.hosts[4].offset.Store(tenYearsMS)
	c.hosts[5].offset.Store(tenYearsMS)
	c.set(3, 3, "a")
}

func TestALoneLeaderWaitsForOtherClocks(t *testing.T) {
	for name, tt := range map[string]struct {
		other ident.Node // of the second voter
		heard bool       // node 2 has reported another time
		want  bool
	}{
		"most voters are here":       {other: 1, want: true},
		"most voters are elsewhere":  {other: 3},
		"another clock has differed": {other: 1, heard: true},
	} {
		c := newCore(&Config{Node: 1, ElectionTicks: 15}, &metrics{})
		r := &replica{leader: true, members: []Member{{Node: 1}, {Node: tt.other}, {Node: 2}}}
		c.order = append(c.order, r)
		if tt.heard {
			c.clock.sample(2, tenYearsMS)
			c.monotonicMS += (2 * time.Hour).Milliseconds()
		}
		for range loneElections * c.cfg.ElectionTicks {
			if c.clock.allows(c, r) {
				t.Fatalf("%s: the leader did not wait", name)
			}
			c.clock.tick(c)
		}
		if got := c.clock.allows(c, r); got != tt.want {
			t.Errorf("%s: allowed is %v", name, got)
		}
		r.leader = false
		c.clock.tick(c)
		r.leader = true
		if c.clock.allows(c, r) {
			t.Errorf("%s: the leader did not wait in its next term", name)
		}
	}
}
