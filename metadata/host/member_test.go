package host

import (
	"context"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func TestAMembershipChangeThatWasRefusedUnderLoadCanBeRetried(t *testing.T) {
	drive := &hangingSyncs{folder: "/log/"}
	c := newCluster(t, 1, func(_ ident.Node, cfg *Config) {
		cfg.FS, cfg.Limits.MaxUncommitted = errorfs.Wrap(cfg.FS, drive), 1<<10
	})
	c.bootstrap(1)
	c.set(1, 1, "a")
	h, learner := c.leader(), Member{Replica: replicaOf(2), Node: 2}
	c.until("a settled leader", func() bool {
		s := h.Status()[0]
		return s.Settled && s.Applied == s.Last
	})
	release := make(chan struct{})
	drive.armed.Store(&release)
	large := newWaiter()
	err := h.call(c.ctx(), func(w *waiter) {
		h.core.propose(c.group, []proposal{{command(opSet, 2, 0, 2, strings.Repeat("x", 2<<10)), large}})
		h.core.changeMember(c.group, pb.ConfChangeAddLearnerNode, learner, w)
	})
	close(release)
	if !oerr.Is(err, oerr.Busy) {
		t.Fatalf("with a full log: %v", err)
	}
	if o := <-large.ch; o.err != nil {
		t.Fatal(o.err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience/4)
	defer cancel()
	c.until("an outcome", func() bool {
		err = h.AddLearner(ctx, c.group, learner)
		return !oerr.Is(err, oerr.Busy)
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestAGroupHasAtMostMaxMembers(t *testing.T) {
	c := newCluster(t, 1, nil)
	members := []Member{{Replica: replicaOf(1), Node: 1}}
	for n := ident.Node(2); n < MaxMembers; n++ {
		members = append(members, Member{Replica: replicaOf(n), Node: n, Learner: true})
	}
	if err := c.hosts[1].Bootstrap(c.ctx(), c.group, replicaOf(1), members); err != nil {
		t.Fatal(err)
	}
	add := func(n ident.Node) error {
		return c.ask("a learner", func(l *testHost) error { return l.AddLearner(c.ctx(), c.group, Member{Replica: replicaOf(n), Node: n}) })
	}
	if err := add(MaxMembers); err != nil {
		t.Fatal(err)
	}
	c.close(1)
	c.open(1)
	if err := add(MaxMembers + 1); !oerr.Is(err, oerr.InvalidArgument) || len(c.hosts[1].Status()[0].Members) != MaxMembers {
		t.Fatalf("one too many: %v", err)
	}
}

func TestADemotedVoterKeepsFollowingWithoutAVote(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.bootstrap(1, 2, 3)
	c.set(1, 1, "a")
	c.close(3)
	if err := c.ask("a refusal", func(l *testHost) error { return l.Demote(c.ctx(), c.group, replicaOf(l.cfg.Node)) }); !oerr.Is(err, oerr.InvalidArgument) {
		t.Fatalf("the leader demoted itself: %v", err)
	}
	for range 2 {
		if err := c.ask("a demotion", func(l *testHost) error { return l.Demote(c.ctx(), c.group, replicaOf(3)) }); err != nil {
			t.Fatal(err)
		}
	}
	c.set(2, 2, "a")
	c.open(3)
	c.settled("a", 2, 3)
	c.until("the news of the demotion", func() bool { return c.hosts[3].Status()[0].Members[2].Learner })
	c.until("a promotion", func() bool { return c.leader().Promote(c.ctx(), c.group, replicaOf(3)) == nil })
}
