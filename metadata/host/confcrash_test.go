package host

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// TestAMembershipSurvivesAPowerCut replaces a member of an idle group, cuts the power of all nodes and loses one more. The
// members that are left are a majority of the new ones, not of the old: they have to know that the change was committed.
func TestAMembershipSurvivesAPowerCut(t *testing.T) {
	disks := map[ident.Node]*vfs.MemFS{}
	c := newCluster(t, 4, func(n ident.Node, cfg *Config) {
		disks[n] = vfs.NewCrashableMem()
		cfg.FS = disks[n]
	})
	c.bootstrap(1, 2, 3)
	c.set(1, 7, "x")
	c.close(3)
	if err := c.hosts[4].CreateReplica(c.ctx(), c.group, replicaOf(4)); err != nil {
		t.Fatal(err)
	}
	c.until("a learner", func() bool {
		return c.leader().AddLearner(c.ctx(), c.group, Member{Replica: replicaOf(4), Node: 4}) == nil
	})
	c.until("promotion", func() bool { return c.leader().Promote(c.ctx(), c.group, replicaOf(4)) == nil })
	c.until("removal", func() bool { return c.leader().Remove(c.ctx(), c.group, replicaOf(3)) == nil })
	left := []ident.Node{1, 2, 4}
	for _, n := range left {
		c.until("everybody to have applied it", func() bool { return len(c.hosts[n].Status()[0].Members) == 3 })
	}
	for _, n := range left {
		c.until("an idle group", func() bool { return c.hosts[n].idle() })
	}
	clones := map[ident.Node]*vfs.MemFS{}
	for _, n := range left {
		clones[n] = disks[n].CrashClone(vfs.CrashCloneCfg{})
	}
	lost := c.leader().cfg.Node
	for _, n := range left {
		c.close(n)
	}
	for _, n := range slices.DeleteFunc(left, func(n ident.Node) bool { return n == lost }) {
		c.hosts[n].cfg.FS = clones[n]
		c.open(n)
	}
	c.leader()
	c.set(2, 8, "x")
}

// idle says whether nothing is being written or applied.
func (h *testHost) idle() bool {
	idle := make(chan bool, 1)
	if h.Host.in.control(func() { idle <- !h.writing && !h.applying && len(h.pendingAppends)+len(h.pendingApplies) == 0 }) != nil {
		return false
	}
	retry.Signal(h.wake)
	return <-idle
}

// A replica that is there when it is removed hears of it, though nothing else is written: else its data would stay on the drive.
func TestARemovedReplicaOfAnIdleGroupHearsOfIt(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.bootstrap(1, 2, 3)
	c.set(1, 7, "x")
	c.settled("x", 7, 1, 2, 3) // Raft sends no new entries to a follower that has not answered the first one
	removed := ident.Node(1)
	if c.leader().cfg.Node == removed {
		removed = 2
	}
	if err := c.ask("a removal", func(l *testHost) error { return l.Remove(c.ctx(), c.group, replicaOf(removed)) }); err != nil {
		t.Fatal(err)
	}
	c.until("its end", func() bool { return c.hosts[removed].Status()[0].Stopped == "removed from the group" })
}

// TestAStoppedReplicaIsNotWhereAGroupEnds: whoever asks it goes on to the next, which may be on another drive of the same node.
func TestAStoppedReplicaIsNotWhereAGroupEnds(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrap(1)
	c.set(1, 1, "x")
	why := "removed from the group"
	c.hosts[1].replica(c.group).shared.stopped.Store(&why)
	if _, err := c.hosts[1].ReadIndex(c.ctx(), c.group); !oerr.Is(err, oerr.NotLeader) {
		t.Errorf("a read: %v", err)
	}
	if _, err := c.hosts[1].Propose(c.ctx(), c.group, nil); !oerr.Is(err, oerr.NotLeader) {
		t.Errorf("a proposal: %v", err)
	}
}
