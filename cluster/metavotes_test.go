package cluster

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/metadata/host"
)

// votes returns the number of voters by group and node.
func (f *fakeRaft) votes() map[ident.Group]map[ident.Node]int {
	votes := map[ident.Group]map[ident.Node]int{}
	for g, members := range f.groups {
		votes[g] = map[ident.Node]int{}
		for _, m := range members {
			votes[g][m.Node] += btoi(!m.Learner)
		}
	}
	return votes
}

// voteShare returns the size that a group should have, and the most votes that the controller may give one node. That is
// one, except in a cluster that began as one node and has fewer nodes than voters.
func voteShare(v *View, g ident.Group) (want, share int) {
	l := newMetaLayout(v)
	want = l.voters
	if g == 0 {
		want = l.voters0
	}
	switch {
	case l.racksFirst:
		return want, 2
	case !l.byDrive || l.nodes >= max(want, 3):
		return want, 1
	case l.nodes >= 3:
		return want, 2
	}
	return want, math.MaxInt32
}

// checkNewVote fails if a promotion took a node beyond its share. A move between two of its drives is the exception: the
// old voter is then leaving, or the group has one too many. simulation.rest checks that the extra vote goes again.
func (f *fakeRaft) checkNewVote(g ident.Group, n ident.Node) error {
	v := f.s.View()
	if !v.Formed {
		return nil
	}
	l := newMetaLayout(v)
	all := 0
	own := 0
	for _, m := range f.groups[g] {
		if !m.Learner && l.stays(Replica{ID: m.Replica, Node: m.Node, Drive: host.ReplicaDrive(m.Replica)}) {
			all, own = all+1, own+btoi(m.Node == n)
		}
	}
	if want, share := voteShare(v, g); own > share+btoi(all > want) {
		return fmt.Errorf("group %d: node %d got vote number %d: %+v", g, n, own, f.groups[g])
	}
	return nil
}

// expectShares checks that no node has more than its share of any group's votes.
func (s *simulation) expectShares() {
	s.t.Helper()
	for g, votes := range s.raft.votes() {
		for _, have := range votes {
			if _, share := voteShare(s.s.View(), g); have > share {
				s.t.Fatalf("CLUSTER_SEED=%d: group %d has votes %v", s.seed, g, votes)
			}
		}
	}
}

// grownSim is a cluster that began as one node.
func grownSim(t *testing.T, nodes, drives int) *simulation {
	t.Helper()
	s := layoutSim(t, 1, drives)
	for range nodes - 1 {
		s.addNode(drives)
	}
	s.rest()
	return s
}

//test:norace
func TestAnOutageGivesNoNodeMoreVotes(t *testing.T) {
	r := rand.New(rand.NewPCG(seedOf(t), 23))
	for _, size := range [][2]int{{3, 2}, {3, 3}, {4, 3}, {5, 3}} {
		s := grownSim(t, size[0], size[1])
		s.raft.faults = true
		want := newMetaLayout(s.s.View()).voters
		for range 2 {
			n := ident.Node(1 + r.IntN(size[0]))
			s.kill(n)
			s.rest()
			s.expect(want)
			s.expectShares()
			s.raft.dead[n] = false
			s.setOut(false, s.drivesOf(n)...)
			s.rest()
		}
	}
}

func TestAMajorityOnOneNodeIsCorrectedWithoutBalancing(t *testing.T) {
	for _, state := range []string{RebalancePaused, RebalanceCancelled} {
		s := layoutSim(t, 1, 3)
		s.setRebalance(state)
		s.addNode(3)
		s.addNode(3)
		s.rest()
		s.expect(5)
		s.expectShares()
	}
}

func TestAMoveBetweenTwoDrivesEndsWhileAnotherVoterIsDown(t *testing.T) {
	for _, out := range []bool{false, true} {
		s := layoutSim(t, 3, 2)
		s.raft.dead[2] = true
		s.setOut(out, s.drivesOf(2)...)
		s.setMode(ModeDrain, 1)
		s.rest()
		s.expect(3, 1)
		s.expectShares()
	}
}

func TestAVoterThatRestartsDuringAMoveBetweenTwoDrivesKeepsItsVote(t *testing.T) {
	s := layoutSim(t, 3, 1)
	s.ok(Command{Op: OpAddDrive, Drive: &Drive{Node: 1, UUID: testID(9), Path: "/new"}})
	for n := 0; !s.raft.dead[2]; n++ {
		pass(t, s.controller, s.raft, 1)
		if n == 1000 {
			t.Fatal("no voter moved to the new drive")
		}
		for _, votes := range s.raft.votes() {
			s.raft.dead[2] = s.raft.dead[2] || votes[1] == 2
		}
	}
	s.rest()
	s.expect(3)
	s.expectShares()
}

func TestOneVoterDoesNotBecomeTwo(t *testing.T) {
	for drives := 1; drives <= 2; drives++ {
		s := layoutSim(t, 1, 1)
		s.addNode(drives)
		s.raft.dead[s.addNode(1)] = true
		s.rest()
		for g, votes := range s.raft.votes() {
			if votes[2] > 0 {
				t.Fatalf("%d drives: group %d has votes %v", drives, g, votes)
			}
		}
		s.raft.dead[3] = false
		s.rest()
		s.expect(3)
	}
}

func TestAStandbyNodeThatVotesInGroupZeroIsDrained(t *testing.T) {
	s := layoutSim(t, 2, 1)
	s.addNode(1)
	s.setMode(ModeStandby, 3)
	s.rest()
	if s.raft.votes()[0][3] != 1 {
		t.Fatalf("group 0 has %+v", s.raft.groups[0])
	}
	for range 2 { // before and after the mode changes
		if err := s.s.View().CheckMetadataDrain([]ident.Drive{3}); err != nil {
			t.Fatal(err)
		}
		s.setMode(ModeDrain, 3)
	}
	s.rest()
	s.expect(2, 3)
}

func TestADeadNodeWithoutASpareIsReplacedByToken(t *testing.T) {
	for _, nodes := range []int{5, 6} {
		s := layoutSim(t, nodes, 1)
		for n := 5; n <= nodes; n++ {
			s.kill(ident.Node(n))
		}
		s.rest()
		s.expect(5) // rest has checked for the live majority that the token needs
		s.ok(Command{Op: OpAddToken, Token: testToken(9), Expires: 1 << 50, Replaces: 5})
		added := s.ok(Command{Op: OpAddNode, Token: testToken(9), Node: testNode(9), Drives: []Drive{{UUID: testID(9), Path: "/new", Capacity: 1 << 40}}}).Node
		s.rest()
		s.expect(5, s.drivesOf(6)[:nodes-5]...)
		for g, votes := range s.raft.votes() {
			if votes[5] != 0 || votes[added] != 1 {
				t.Fatalf("%d nodes: group %d has votes %v", nodes, g, votes)
			}
		}
	}
}

func TestTheBalanceSearchRestsUntilSomethingChanges(t *testing.T) {
	s := layoutSim(t, 5, 4)
	s.raft.dead[s.addNode(4)] = true
	s.rest()
	now, asked := s.controller.cfg.Now(), 0
	s.controller.cfg.Now = func() time.Time { return now }
	s.controller.cfg.Alive = func(n ident.Node) bool {
		asked += btoi(n == 6)
		return !s.raft.dead[n]
	}
	searches := func() bool { // a search considers each drive of node 6 for each group
		asked = 0
		pass(t, s.controller, s.raft, 1)
		return asked >= 4*DefaultGroupCount
	}
	searches()
	if searches() {
		t.Error("searched although nothing had changed")
	}
	s.setRebalance("")
	if !searches() {
		t.Error("did not search after the map changed")
	}
	now = now.Add(auditInterval)
	if !searches() {
		t.Error("did not search after the audit interval")
	}
	s.raft.dead[6] = false
	s.rest()
	s.expectEven()
}
