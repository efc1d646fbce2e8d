package cluster

import (
	"context"
	"strings"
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

func TestNewClustersFormWithFiveVotersFromFiveNodesOn(t *testing.T) {
	for nodes, want := range map[int]int{2: 2, 3: 3, 4: 3, 5: 5, 6: 5, 7: 5, 8: 5} {
		s := unformed(t, format.FiveReplicas, nodes, 1)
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
		s.settle("formation")
		pass(t, s.controller, s.raft, 10)
		if countVoters(d.s.View().Groups[1].Replicas) != 3 {
			t.Fatalf("%v: group 1 grew at level 1", size)
		}
		d.ok(raiseTo(format.FiveReplicas))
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

func TestGroupZeroGetsA17thMemberOnlyAfterFinalizing(t *testing.T) {
	s := unformed(t, 1, 17, 1)
	var last error
	s.controller.cfg.OnEvent = func(e Event) { last = e.Err }
	pass(t, s.controller, s.raft, 80)
	if n := len(s.raft.groups[0]); n != 16 || last == nil || !strings.Contains(last.Error(), "objstore admin upgrade finalize") {
		t.Fatalf("group 0 has %d members at level 1; the last event was %v", n, last)
	}
	s.ok(raiseTo(format.LargeClusters))
	pass(t, s.controller, s.raft, 40)
	if !s.s.View().Formed {
		t.Fatalf("not formed; group 0 has %d members", len(s.raft.groups[0]))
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
