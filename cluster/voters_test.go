package cluster

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"objstore/internal/format"
	"objstore/internal/ident"
)

// unformed returns a cluster at a format level whose nodes have all joined.
func unformed(t *testing.T, level uint32, nodes, drives int) *simulation {
	t.Helper()
	d := clusterOf(t, nodes, drives)
	d.ok(raiseTo(level))
	s := &simulation{driver: d, raft: newFakeRaft(1, d.s), seed: 1}
	s.controller = controllerOf(t, d, s.raft, nil)
	return s
}

func TestNewClustersFormWithAllTheirVoters(t *testing.T) {
	for nodes, want := range map[int]int{2: 2, 3: 3, 4: 3, 5: 5, 6: 5, 7: 5, 8: 7} {
		s := unformed(t, format.Serving, nodes, 1)
		for i := 0; i < 200 && !s.s.View().Formed; i++ {
			pass(t, s.controller, s.raft, 1)
		}
		v := s.s.View()
		if a := ArithmeticOf(v); !v.Formed || a.RF != want || a.Voters != want {
			t.Errorf("%d nodes: %+v, expected %d voters", nodes, a, want)
		}
		for id, g := range v.Groups {
			if got := countVoters(g.Replicas); got != want {
				t.Errorf("%d nodes: group %d has %d voters at formation, expected %d", nodes, id, got, want)
			}
		}
	}
}

func TestGroupsGrowToFiveVotersAfterFinalizing(t *testing.T) {
	for _, size := range [][2]int{{5, 1}, {6, 2}, {7, 1}, {1, 6}} {
		d := clusterOf(t, size[0], size[1])
		d.ok(Command{Op: OpForm, PGCount: 16})
		s := &simulation{driver: d, raft: newFakeRaft(seedOf(t), d.s)}
		s.controller = controllerOf(t, d, s.raft, nil)
		// The old binary has given group 0 three voters too.
		d.ok(Command{Op: OpSetReplicas, Replicas: d.s.View().Groups[1].Replicas})
		s.raft.groups[0] = slices.Clone(s.raft.groups[1])
		s.raft.match[0] = maps.Clone(s.raft.match[1])
		s.raft.leader[0] = s.raft.leader[1]
		if countVoters(d.s.View().Groups[1].Replicas) != 3 {
			t.Fatalf("%v: group 1 did not form with three voters", size)
		}
		d.ok(raiseTo(format.Serving))
		s.raft.faults = true
		for i := 0; i < 1000 && checkMembership(d.s.View(), s.raft) != nil; i++ {
			v := d.s.View()
			a := ArithmeticOf(v)
			checkTruth(t, v, a, a.Domains, func(d *Drive) int { return (int(d.ID) - 1) * a.Domains / len(v.Drives) })
			if a.Voters > countVoters(v.Groups[0].Replicas) {
				t.Fatalf("%v: %d voters are claimed for %+v", size, a.Voters, v.Groups[0].Replicas)
			}
			pass(t, s.controller, s.raft, 1)
		}
		if a := ArithmeticOf(d.s.View()); a.RF != 5 || a.ServeReads() != 2 {
			t.Errorf("%v: %+v after growing", size, a)
		}
	}
}

func TestANodeThatIsStillStartingHoldsUpNobodyAndKeepsItsFirstDrive(t *testing.T) {
	s := unformed(t, format.Newest, 6, 2)
	s.raft.down = map[ident.Node]bool{2: true, 4: true}
	pass(t, s.controller, s.raft, 30)
	if len(s.raft.groups[0]) != 4 {
		t.Fatalf("group 0 has %+v while two nodes are down", s.raft.groups[0])
	}
	s.raft.down = nil
	pass(t, s.controller, s.raft, 30)
	v := s.s.View()
	for n := range v.Nodes {
		if first, _ := Group0Replica(v, n); indexOf(v.Groups[0].Replicas, first.ID) < 0 {
			t.Errorf("node %d: group 0 has %+v, expected %+v among them", n, v.Groups[0].Replicas, first)
		}
	}
}

func Test128NodesFormWithinAFewIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := unformed(t, format.Newest, 128, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 20*controllerInterval)
		defer cancel()
		s.controller.cfg.OnEvent = func(e Event) {
			if e.Duty == "form" {
				cancel()
			}
		}
		_ = s.controller.Run(ctx) // it returns the context's error
		if !s.s.View().Formed || s.raft.bad != nil {
			t.Fatalf("not formed after 20 intervals; group 0 has %d members: %v", len(s.raft.groups[0]), s.raft.bad)
		}
	})
}
