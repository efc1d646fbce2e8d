package cluster

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

func (f *fakeRaft) Demote(_ context.Context, g ident.Group, id uint64) error {
	return f.change(g, func() error {
		i := slices.IndexFunc(f.groups[g], func(m host.Member) bool { return m.Replica == id })
		if i < 0 || g != 0 {
			return fmt.Errorf("group %d: replica %#x cannot be demoted", g, id)
		}
		f.groups[g][i].Learner = true
		return nil
	})
}

func (d *driver) setRebalance(state string) {
	d.ok(Command{Op: OpSetSetting, Settings: map[string]string{SettingRebalance: state}})
}

// layoutSim is a simulation with 16 metadata groups whose nodes can die.
func layoutSim(t *testing.T, nodes, drives int) *simulation {
	t.Helper()
	return layoutSimAt(t, format.Newest, nodes, drives)
}

// layoutSimAt is layoutSim at a format level.
func layoutSimAt(t *testing.T, level uint32, nodes, drives int) *simulation {
	t.Helper()
	s := unformed(t, level, nodes, drives)
	s.seed = seedOf(t)
	s.raft = newFakeRaft(s.seed, s.s)
	s.raft.dead = map[ident.Node]bool{}
	s.controller = controllerOf(t, s.driver, s.raft, nil)
	now := time.Unix(0, 0)
	s.controller.cfg.Now = func() time.Time {
		now = now.Add(10 * time.Millisecond)
		return now
	}
	s.controller.cfg.Alive = func(n ident.Node) bool { return !s.raft.dead[n] }
	s.controller.cfg.PGCount = 16
	s.rest()
	return s
}

// rest makes passes until nothing changes any more. No group may lose its live majority on the way, and none may fall
// below both its first and its last size. No node may end with more votes than it had, beyond its share. It returns the
// most metadata groups that had a learner at one time.
func (s *simulation) rest() (moving int) {
	s.t.Helper()
	first, least := map[ident.Group]int{}, map[ident.Group]int{}
	before := s.raft.votes()
	for quiet, n := 0, 0; quiet < 40; n++ {
		if n == 5000 {
			s.t.Fatalf("CLUSTER_SEED=%d: the groups never come to rest: %v", s.seed, layout(s.s.View()))
		}
		index, learners := s.s.View().Index, 0
		for g, members := range s.raft.groups {
			voters, up := 0, 0
			for _, m := range members {
				voters += btoi(!m.Learner)
				up += btoi(!m.Learner && !s.raft.dead[m.Node])
				learners += btoi(m.Learner && g != 0)
			}
			if first[g] == 0 {
				first[g], least[g] = voters, voters
			}
			least[g] = min(least[g], voters)
			if up <= voters/2 {
				s.t.Fatalf("CLUSTER_SEED=%d: group %d has no live majority: %+v", s.seed, g, members)
			}
		}
		moving = max(moving, learners)
		pass(s.t, s.controller, s.raft, 1)
		quiet++
		if s.s.View().Index != index || len(s.raft.changed) > 0 {
			quiet = 0
		}
	}
	for id, g := range s.s.View().Groups {
		if least[id] < min(first[id], countVoters(g.Replicas)) {
			s.t.Fatalf("CLUSTER_SEED=%d: group %d was down to %d voters", s.seed, id, least[id])
		}
	}
	for g, votes := range s.raft.votes() {
		for n, have := range votes {
			if _, share := voteShare(s.s.View(), g); have > max(before[g][n], share) {
				s.t.Fatalf("CLUSTER_SEED=%d: group %d went from votes %v to %v", s.seed, g, before[g], votes)
			}
		}
	}
	return moving
}

func (s *simulation) drivesOf(nodes ...ident.Node) (ids []ident.Drive) {
	v := s.s.View()
	for _, id := range sortedKeys(v.Drives) {
		if slices.Contains(nodes, v.Drives[id].Node) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (s *simulation) setMode(mode DriveMode, drives ...ident.Drive) {
	s.ok(Command{Op: OpDriveMode, Mode: mode, DriveIDs: drives})
}

func (s *simulation) kill(n ident.Node) {
	s.raft.dead[n] = true
	s.setOut(true, s.drivesOf(n)...)
}

func (s *simulation) addNode(drives int) ident.Node {
	return s.join(len(s.s.View().Nodes)+1, slices.Repeat([]uint64{1 << 40}, drives)...)
}

// remove removes a node as if its shards had moved.
func (s *simulation) remove(n ident.Node) {
	for _, p := range s.s.View().PGs {
		p.Drives = slices.Clone(p.Drives)
		for i, id := range p.Drives {
			if s.s.View().Drives[id].Node == n {
				p.Drives[i] = s.drivesOf(n%2 + 1)[0]
			}
		}
		s.s.putPG(p)
	}
	s.ok(Command{Op: OpUpdateNode, Node: &Node{ID: n, Removed: true}})
}

// expect checks that every group has this many voters, none of them on the drives, and that every member follows group 0.
func (s *simulation) expect(voters int, without ...ident.Drive) {
	s.t.Helper()
	v := s.s.View()
	for id, g := range v.Groups {
		if countVoters(g.Replicas) != voters || (id != 0 && len(g.Replicas) != voters) {
			s.t.Fatalf("CLUSTER_SEED=%d: group %d has %+v, expected %d voters", s.seed, id, g.Replicas, voters)
		}
	}
	if n := v.ReplicasOn(without); n != 0 {
		s.t.Fatalf("CLUSTER_SEED=%d: drives %v have %d replicas: %v", s.seed, without, n, layout(v))
	}
	for id, n := range v.Nodes {
		if hasReplica(v.Groups[0], id) == n.Removed {
			s.t.Fatalf("CLUSTER_SEED=%d: node %d, removed %t: group 0 has %+v", s.seed, id, n.Removed, v.Groups[0].Replicas)
		}
	}
}

// expectEven checks the spread of replicas and preferred leaders over the nodes, and of replicas over each node's drives.
func (s *simulation) expectEven() {
	s.t.Helper()
	v := s.s.View()
	l := newMetaLayout(v)
	width := func(counts []int) int { return slices.Max(counts) - slices.Min(counts) }
	var replicas, leaders []int
	for n := range v.Nodes {
		var drives []int
		for _, id := range s.drivesOf(n) {
			drives = append(drives, l.driveLoad[id])
		}
		leads := 0
		for id, g := range v.Groups {
			leads += btoi(id != 0 && g.Replicas[0].Node == n)
		}
		replicas, leaders = append(replicas, l.nodeLoad[n]), append(leaders, leads)
		if width(drives) > 1 {
			s.t.Errorf("CLUSTER_SEED=%d: the drives of node %d have %v replicas", s.seed, n, drives)
		}
	}
	if width(replicas) > 1 || width(leaders) > 2 {
		s.t.Errorf("CLUSTER_SEED=%d: the nodes have %v replicas and %v preferred leaders", s.seed, replicas, leaders)
	}
}

func TestReplicasLeaveANodeThatIsOutAndReturnWithIt(t *testing.T) {
	s := layoutSim(t, 7, 2)
	s.raft.dead[1] = true
	before := fmt.Sprint(s.raft.groups)
	s.rest()
	if fmt.Sprint(s.raft.groups) != before {
		t.Fatal("replicas moved before the node was out")
	}
	s.kill(1)
	s.raft.faults = true
	s.rest()
	s.expect(5, s.drivesOf(1)...)
	s.raft.dead[1] = false
	s.setOut(false, s.drivesOf(1)...)
	s.rest()
	s.expect(5)
	s.expectEven()
}

func TestOnlyTheOperatorShrinksAGroup(t *testing.T) {
	s := layoutSim(t, 5, 1)
	s.kill(5)
	s.rest()
	s.expect(5)
	s.setMode(ModeDrain, 5)
	s.rest()
	s.expect(3, 5)
	s.remove(5)
	s.rest()
	s.expect(3, 5)
	s.setMode(ModeDrain, 1)
	s.rest()
	s.expect(3, 1)
	s.setMode(ModeDrain, 2) // CheckMetadataDrain would refuse this
	s.rest()
	s.expect(3, 1)
	s.setMode(ModeIn, 1, 2)
	s.addNode(1)
	s.rest()
	s.expect(5)
}

func TestARemovedNodeLeavesEveryGroupWithoutAReplacement(t *testing.T) {
	s := layoutSim(t, 6, 1)
	s.kill(5)
	s.kill(6)
	s.remove(5)
	s.rest()
	for id, g := range s.s.View().Groups {
		if hasReplica(g, 5) {
			t.Errorf("group %d has %+v", id, g.Replicas)
		}
	}
}

func TestADrainWaitsWhileAnotherVoterIsDownOrMovesArePaused(t *testing.T) {
	s := layoutSim(t, 5, 1)
	s.raft.dead[2] = true
	s.setMode(ModeDrain, 1)
	s.rest()
	s.expect(5)
	s.raft.dead[2] = false
	s.rest()
	s.expect(3, 1)
	s.setRebalance(RebalancePaused)
	s.setMode(ModeDrain, 2)
	before := fmt.Sprint(s.raft.groups)
	s.rest()
	if fmt.Sprint(s.raft.groups) != before {
		t.Fatal("a paused drain moved replicas")
	}
	s.setRebalance(RebalanceCancelled)
	s.rest()
	s.expect(3, 1, 2)
}

func TestGroupZeroMovesToAnotherDriveOfItsNode(t *testing.T) {
	for _, size := range [][2]int{{3, 2}, {1, 4}} {
		s := layoutSim(t, size[0], size[1])
		s.setMode(ModeDrain, 1)
		s.rest()
		s.expect(3, 1)
		if drives := layout(s.s.View())[0]; slices.Contains(drives, 1) || len(drives) != 3 {
			t.Errorf("%v: group 0 is on drives %v", size, drives)
		}
	}
}

func TestAStandbyDriveGetsAReplicaOnlyAsALastResort(t *testing.T) {
	s := layoutSim(t, 4, 1)
	s.addNode(1)
	s.addNode(1)
	s.setMode(ModeStandby, 5, 6)
	onStandby := func() int {
		s.rest()
		l := newMetaLayout(s.s.View())
		return l.driveLoad[5] + l.driveLoad[6]
	}
	if onStandby() != 0 {
		t.Fatal("replicas spread to standby drives")
	}
	s.kill(1)
	if onStandby() != 0 {
		t.Fatal("a standby drive was preferred")
	}
	s.kill(2)
	if onStandby() != DefaultGroupCount {
		t.Fatalf("the groups were not restored: %v", layout(s.s.View()))
	}
}

func TestALearnerThatDiesDoesNotBlockItsGroup(t *testing.T) {
	for _, gossipKnows := range []bool{true, false} {
		s := layoutSim(t, 10, 1)
		if !gossipKnows {
			s.controller.cfg.Alive = func(ident.Node) bool { return true }
		}
		s.kill(1)
		var group ident.Group
		for group == 0 {
			pass(t, s.controller, s.raft, 1)
			for _, g := range sortedKeys(s.raft.groups)[1:] {
				if m := s.raft.groups[g][len(s.raft.groups[g])-1]; m.Learner && group == 0 {
					group, s.raft.dead[m.Node] = g, true
				}
			}
		}
		for n := 0; hasReplica(s.s.View().Groups[group], 1); n++ {
			pass(t, s.controller, s.raft, 1)
			if n == 2000 {
				t.Fatalf("gossip knows %t: group %d has %+v", gossipKnows, group, s.raft.groups[group])
			}
		}
	}
}

func TestReplicasAndLeadersSpreadOverNodesAndDrivesThatJoin(t *testing.T) {
	s := layoutSim(t, 4, 2)
	s.raft.faults = true
	s.addNode(2)
	s.rest()
	s.expect(5)
	s.expectEven()
	for range 3 {
		s.addNode(3)
	}
	s.ok(Command{Op: OpAddDrive, Drive: &Drive{Node: 1, UUID: testID(9), Path: "/new"}})
	if moving := s.rest(); moving > maxMovingGroups {
		t.Errorf("%d groups moved at once", moving)
	}
	s.expect(5)
	s.expectEven()
}

func TestReplicasDoNotSpreadWhilePausedCancelledOrDegraded(t *testing.T) {
	for _, state := range []string{RebalancePaused, RebalanceCancelled, ""} {
		s := layoutSim(t, 5, 1)
		s.setRebalance(state)
		s.raft.dead[2] = state == ""
		s.addNode(1)
		s.rest()
		s.expect(5, 6)
	}
}

func TestThreeVotersDoNotBecomeFour(t *testing.T) {
	s := layoutSim(t, 4, 1)
	s.raft.dead[s.addNode(1)] = true
	s.rest()
	s.raft.dead[5] = false
	for id, g := range s.s.View().Groups {
		if countVoters(g.Replicas) != 3 {
			t.Fatalf("group %d has %+v", id, g.Replicas)
		}
	}
}

func TestASingleNodeGrowsIntoACluster(t *testing.T) {
	for _, tc := range []struct{ drives, withTwo, withThree int }{{1, 1, 3}, {2, 3, 3}, {4, 5, 5}, {6, 5, 5}} {
		s := layoutSim(t, 1, tc.drives)
		onNodes := func(g *Group) map[ident.Node]int {
			votes := map[ident.Node]int{}
			for _, r := range g.Replicas {
				votes[r.Node] += btoi(!r.Learner)
			}
			return votes
		}
		s.addNode(tc.drives)
		s.rest()
		s.expect(tc.withTwo)
		for id, g := range s.s.View().Groups {
			if votes := onNodes(g); votes[1] != tc.withTwo/2+1 {
				t.Fatalf("%d drives, two nodes: group %d has votes %v; the second node must not be needed", tc.drives, id, votes)
			}
		}
		s.addNode(tc.drives)
		s.rest()
		s.expect(tc.withThree)
		for id, g := range s.s.View().Groups {
			if votes := onNodes(g); slices.Max(slices.Collect(maps.Values(votes))) > tc.withThree/2 {
				t.Fatalf("%d drives, three nodes: group %d has votes %v", tc.drives, id, votes)
			}
		}
	}
}

func TestTheVoterCountFollowsTheProfileWithTheMostParity(t *testing.T) {
	s := layoutSim(t, 2, 1)
	for range 3 {
		s.addNode(1)
	}
	s.rest()
	s.expect(3)
	next := ident.PG(len(s.s.View().PGs))
	s.ok(Command{Op: OpAddPGs, PGs: []PG{{ID: next, Set: next, Profile: erasure.Profile{K: 3, M: 2}, Drives: []ident.Drive{1, 2, 3, 4, 5}}}})
	s.rest()
	s.expect(5)
}

func TestVotersSpreadOverRacksOnceEveryNodeHasOne(t *testing.T) {
	s := layoutSim(t, 9, 1)
	before := fmt.Sprint(s.raft.groups)
	for n := range ident.Node(9) {
		s.rest()
		if fmt.Sprint(s.raft.groups) != before {
			t.Fatalf("replicas moved with %d racks set", n)
		}
		s.ok(Command{Op: OpSetRack, Node: &Node{ID: n + 1, Rack: fmt.Sprint("r", n/3)}})
	}
	s.rest()
	s.expect(7)
	v := s.s.View()
	for id, g := range v.Groups {
		votes := map[string]int{}
		for _, r := range g.Replicas {
			votes[v.Nodes[r.Node].Rack] += btoi(!r.Learner)
			if votes[v.Nodes[r.Node].Rack] > 3 {
				t.Errorf("group %d has a majority in one rack: %+v", id, g.Replicas)
			}
		}
	}
}

// Each change interrupts the moves of the one before. The leader of group 0 changes too.
//
//test:norace
func TestGroupsComeToRestAfterRandomLayoutChanges(t *testing.T) {
	base := seedOf(t)
	for seed := base; seed != base+8; seed++ {
		r := rand.New(rand.NewPCG(seed, 17))
		s := layoutSim(t, []int{1, 3, 4, 6, 8}[r.IntN(5)], 1+r.IntN(3))
		s.raft.faults, s.seed = true, seed
		var drained []ident.Drive
		for range 8 {
			v := s.s.View()
			n := ident.Node(1 + r.IntN(len(v.Nodes)))
			switch drives := s.drivesOf(n)[:1+r.IntN(len(s.drivesOf(n)))]; r.IntN(4) {
			case 0:
				s.addNode(1 + r.IntN(3))
			case 1:
				if v.CheckMetadataDrain(drives) == nil {
					s.setMode(ModeDrain, drives...)
					drained = append(drained, drives...)
				}
			case 2:
				s.setMode(ModeIn, drained...)
				drained = nil
			case 3:
				for id := range v.Nodes {
					s.ok(Command{Op: OpSetRack, Node: &Node{ID: id, Rack: fmt.Sprint("r", (id+n)%3)}})
				}
			}
			pass(t, s.controller, s.raft, r.IntN(30))
			s.controller.forget()
		}
		s.rest()
		s.expect(newMetaLayout(s.s.View()).voters, drained...)
	}
}
