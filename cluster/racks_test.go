package cluster

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/test/testcluster"
)

func setRack(n ident.Node, rack string) Command {
	return Command{Op: OpSetRack, Node: &Node{ID: n, Rack: rack}}
}

func TestAMissingLabelTurnsRacksOffOnlyBeforeTheUpgradeIsFinalized(t *testing.T) {
	for name, change := range map[string]func(*simulation){
		"a new node": func(s *simulation) { s.addNode(1) },
		"a removed label": func(s *simulation) {
			cmd := setRack(1, "")
			cmd.RequestID = ident.New()
			s.s.Apply(&cmd)
		},
		"a replacement": func(s *simulation) {
			drives := []Drive{{UUID: testID(20), Path: "/new", Capacity: 1 << 40}}
			s.ok(Command{Op: OpAddToken, Token: testToken(20), Expires: 1 << 50, Replaces: 3})
			s.ok(Command{Op: OpAddNode, Token: testToken(20), Node: testNode(20), Drives: drives})
		},
	} {
		for level, want := range map[uint32]bool{format.SafeGrowth - 1: false, format.SafeGrowth: true} {
			s := layoutSimAt(t, level, 3, 1)
			s.labelRacks("abc")
			change(s)
			if v := s.s.View(); hasRacks(v) != want || v.RequiresRack() != want {
				t.Errorf("%s at level %d: racks count: %t", name, level, hasRacks(v))
			}
		}
	}
}

func TestLabelsCanBeRemovedWhileSomeAreMissingOrAllAreEqual(t *testing.T) {
	s := layoutSim(t, 3, 1)
	s.labelRacks("ab")
	s.ok(setRack(1, ""))
	s.labelRacks("abc")
	s.labelRacks("aaa")
	s.ok(setRack(1, ""))
}

func TestANodeWithoutALabelGetsNoVoteUntilItHasOne(t *testing.T) {
	s := layoutSim(t, 4, 1)
	s.labelRacks("aabc")
	node := s.addNode(1)
	s.rest()
	if v := s.s.View(); v.VotersOn(s.drivesOf(node)) > 0 || v.WantedVoters() != 3 {
		t.Fatalf("%d voters are wanted: %v", v.WantedVoters(), layout(v))
	}
	s.ok(setRack(node, "b"))
	s.rest()
	s.expect(5)
}

func TestTheFifthNodeDoesNotPutAMajorityIntoOneRack(t *testing.T) {
	for _, founders := range []int{1, 4} { // five voters that share nodes, or three that do not
		s := layoutSim(t, founders, 4)
		for nodes := 4; nodes <= 6; nodes++ {
			for len(s.s.View().Nodes) < nodes {
				s.addNode(2)
			}
			s.labelRacks("abcaab"[:nodes])
			s.rest()
			s.expectMetadataSurvives(1, unitRack)
		}
		s.expectMetadataSurvives(2, unitNode)
	}
}

// Package placement has the same test for shards, which do not move here.
//
//test:norace
func TestAddingANodeNeverLowersTheFailuresThatVotersSurvive(t *testing.T) {
	base := seedOf(t)
	for seed := base; seed != base+testcluster.SoakSize[uint64](2, 50); seed++ {
		r := rand.New(rand.NewPCG(seed, 23))
		founders, racks := []int{1, 1, 3, 4, 6, 8, 12}[r.IntN(7)], 2+r.IntN(4)
		s := layoutSim(t, founders, 1+r.IntN(max(2, 8/founders)))
		s.seed = seed
		for n := range founders {
			s.ok(setRack(ident.Node(n+1), fmt.Sprint(n%racks)))
		}
		s.rest()
		for len(s.s.View().Nodes) < testcluster.SoakSize(founders+8, 48) {
			before := s.s.View()
			node := s.addNode(1 + r.IntN(3))
			if r.IntN(8) > 0 || !before.RequiresRack() {
				racks += btoi(r.IntN(10) == 0)
				s.ok(setRack(node, fmt.Sprint(r.IntN(2)*r.IntN(racks)))) // mostly the first
			}
			s.rest()
			for _, unit := range []string{unitDrive, unitNode, unitRack} {
				want := toleranceOf(before, unit).meta
				p := before.Profile
				if unit == unitRack { // no more than the shards could
					shards := newMetaLayout(before).deal(p.N(), toleranceOf(before, unitNode).shards, true)
					want = min(want, mayLose(shards, int(p.M)))
				}
				if unit == unitDrive && toleranceOf(before, unitNode).meta == 0 && toleranceOf(s.s.View(), unitNode).meta > 0 {
					want = 1 // beside two nodes of one drive, three voters survive the first node, and five would not
				}
				if got := toleranceOf(s.s.View(), unit).meta; got < want {
					t.Fatalf("CLUSTER_SEED=%d: with node %d, voters survive %d %s failures instead of %d", seed, node, got, unit, want)
				}
			}
		}
	}
}

// Two moves to one node can each undo the other's gain, and then start again without end.
func TestBalanceMovesThatRunTogetherHaveDifferentTargets(t *testing.T) {
	s := layoutSim(t, 4, 1)
	for range 9 {
		s.addNode(1)
	}
	s.rest()
	node := s.addNode(1)
	for range 100 {
		pass(t, s.controller, s.raft, 1)
		learners := 0
		for g, members := range s.raft.groups {
			for _, m := range members {
				learners += btoi(g != 0 && m.Learner && m.Node == node)
			}
		}
		if learners > 1 {
			t.Fatalf("CLUSTER_SEED=%d: %d groups are moving to the new node", s.seed, learners)
		}
	}
}

func TestVotersMoveWithoutGivingARackHalfOfTheVotes(t *testing.T) {
	for name, change := range map[string]func(*simulation){
		"a new node": func(s *simulation) { s.ok(setRack(s.addNode(1), "a")) },
		"a drain beside an empty node": func(s *simulation) {
			s.ok(setRack(s.addNode(1), "a"))
			s.setMode(ModeDrain, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := layoutSim(t, 15, 1)
			s.labelRacks("abcabcabcabcabc")
			s.rest()
			change(s)
			for range 200 {
				pass(t, s.controller, s.raft, 1)
				s.expectMetadataSurvives(1, unitRack)
			}
			v := s.s.View()
			for id, d := range v.Drives {
				votes := v.VotersOn([]ident.Drive{id})
				if (d.Mode == ModeIn && votes < 6) || (d.Mode == ModeDrain && votes > 0) {
					t.Errorf("CLUSTER_SEED=%d: drive %d has %d votes", s.seed, id, votes)
				}
			}
		})
	}
}

func TestANewNodeGetsVotesInARackThatIsFullInEveryGroup(t *testing.T) {
	s := layoutSim(t, 8, 1)
	s.labelRacks("aaaabbbc")
	s.rest()
	node := s.addNode(1)
	s.ok(setRack(node, "a"))
	s.rest()
	if votes := s.s.View().VotersOn(s.drivesOf(node)); votes < 9 {
		t.Fatalf("CLUSTER_SEED=%d: %d votes", s.seed, votes)
	}
}

func TestAReplacementThatARecoveredMapLacksInheritsTheLabel(t *testing.T) {
	s := layoutSim(t, 3, 2)
	s.labelRacks("abc")
	node := *testNode(20)
	node.ID = 4
	var drives []Drive
	for i, id := range s.drivesOf(3) {
		drives = append(drives, Drive{ID: id, UUID: testID(20 + i), Path: fmt.Sprint("/new", i), Incarnation: 2})
	}
	e := RecoveryEditor{s: s.s}
	if err := e.AddSurvivor(node, drives); err != nil {
		t.Fatal(err)
	}
	if v := e.View(); v.Nodes[node.ID].Rack != "c" || !v.RequiresRack() {
		t.Fatalf("the replacement is %+v", v.Nodes[node.ID])
	}
}
