package cluster

import (
	"testing"

	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
)

// labelRacks puts the first nodes into racks, with one letter for each node.
func (s *simulation) labelRacks(racks string) {
	for i, rack := range racks {
		s.ok(Command{Op: OpSetRack, Node: &Node{ID: ident.Node(i + 1), Rack: string(rack)}})
	}
}

// addParity adds a placement group of the profile on the first drives.
func (s *simulation) addParity(p erasure.Profile) {
	v := s.s.View()
	next := ident.PG(len(v.PGs))
	pg := PG{ID: next, Set: next, Profile: p, Drives: sortedKeys(v.Drives)[:p.N()]}
	s.ok(Command{Op: OpAddPGs, PGs: []PG{pg}})
}

func (s *simulation) expectMetadataSurvives(failures int, unit string) {
	s.t.Helper()
	if got := toleranceOf(s.s.View(), unit).meta; got != failures {
		s.t.Fatalf("CLUSTER_SEED=%d: metadata survives %d %s failures, expected %d: %v",
			s.seed, got, unit, failures, layout(s.s.View()))
	}
}

func TestSevenVotersNeedThreeParityShardsEightNodesAndTheirFormatLevel(t *testing.T) {
	for name, tc := range map[string]struct {
		level         uint32
		nodes, drives int
		parity        uint8
		want          int
	}{
		"all three":         {format.SevenReplicas, 8, 1, 3, 7},
		"the level before":  {format.SevenReplicas - 1, 8, 1, 3, 5},
		"seven nodes":       {format.SevenReplicas, 7, 2, 3, 5},
		"two parity shards": {format.SevenReplicas, 8, 1, 2, 5},
		"one node":          {format.SevenReplicas, 1, 12, 4, 5},
	} {
		t.Run(name, func(t *testing.T) {
			s := unformed(t, tc.level, tc.nodes, tc.drives)
			s.ok(Command{Op: OpForm, PGCount: 16, Profile: erasure.Profile{K: 4, M: tc.parity}})
			if got := len(s.s.View().Groups[1].Founders); got != tc.want {
				t.Errorf("%d founders, expected %d", got, tc.want)
			}
			s.rest()
			s.expect(tc.want)
			v := s.s.View()
			if a := ArithmeticOf(v); a.ServeReads() != tc.want/2 || v.WantedVoters() != tc.want {
				t.Errorf("%+v, and %d voters are wanted", a, v.WantedVoters())
			}
		})
	}
}

func TestGroupsGrowToSevenVotersAfterFinalizingAndSurviveARackThroughout(t *testing.T) {
	s := layoutSimAt(t, format.SevenReplicas-1, 12, 1)
	s.labelRacks("aaaabbbbcccc")
	s.rest()
	s.expect(5)
	s.setRebalance(RebalancePaused) // growth alone must choose the right racks
	s.ok(raiseTo(format.SevenReplicas))
	s.raft.faults = true
	for i := 0; i < 1000 && ArithmeticOf(s.s.View()).ServeReads() < 3; i++ {
		pass(t, s.controller, s.raft, 1)
		s.expectMetadataSurvives(1, unitRack)
	}
	s.expect(7)
	s.expectMetadataSurvives(3, unitNode)
}

func TestThreeDestroyedVotersOfOneGroupAreReplaced(t *testing.T) {
	for _, nodes := range []int{8, 12} {
		for group := range ident.Group(2) {
			s := layoutSim(t, nodes, 1)
			var lost []ident.Node
			for _, r := range s.s.View().Groups[group].Replicas {
				if !r.Learner && len(lost) < 3 {
					lost = append(lost, r.Node)
					s.raft.dead[r.Node] = true
				}
			}
			s.rest() // fails if a group has no live majority
			for i, n := range lost {
				id := 20 + i
				drives := []Drive{{UUID: testID(id), Path: "/new", Capacity: 1 << 40}}
				s.ok(Command{Op: OpAddToken, Token: testToken(id), Expires: 1 << 50, Replaces: n})
				s.ok(Command{Op: OpAddNode, Token: testToken(id), Node: testNode(id), Drives: drives})
				s.rest()
			}
			s.expect(7, s.drivesOf(lost...)...)
			s.expectMetadataSurvives(3, unitNode)
		}
	}
}

func TestFiveVotersDoNotBecomeSix(t *testing.T) {
	s := layoutSimAt(t, format.SevenReplicas-1, 8, 1)
	for n := range s.s.View().Nodes {
		if !hasReplica(s.s.View().Groups[1], n) && len(s.raft.dead) < 2 {
			s.raft.dead[n] = true
		}
	}
	s.ok(raiseTo(format.SevenReplicas))
	s.rest()
	if g := s.s.View().Groups[1]; len(g.Replicas) != 5 {
		t.Fatalf("with one free node up, group 1 has %+v", g.Replicas)
	}
	clear(s.raft.dead)
	s.rest()
	s.expect(7)
}

func TestOnlyTheOperatorShrinksSevenVoters(t *testing.T) {
	s := layoutSim(t, 8, 1)
	s.kill(8)
	s.rest()
	s.expect(7, 8)
	s.setMode(ModeDrain, 8)
	s.rest()
	s.expect(5, 8)
}

func TestAClusterThatBeganAsOneNodeGetsSevenVotersWithItsEighthNode(t *testing.T) {
	s := layoutSim(t, 1, 8)
	for range 6 {
		s.addNode(2)
	}
	s.rest()
	s.expect(5)
	s.addNode(2)
	s.rest()
	s.expect(7)
	s.expectMetadataSurvives(3, unitNode)
}

func TestTheEighthNodeDoesNotPutAMajorityIntoOneRack(t *testing.T) {
	s := layoutSim(t, 7, 1)
	s.addParity(erasure.Profile{K: 3, M: 3})
	for _, tc := range []struct {
		racks  string
		voters int
	}{{"aaabbcaa", 5}, {"aaabbcaac", 7}} {
		s.addNode(1)
		s.labelRacks(tc.racks)
		s.rest()
		s.expect(tc.voters)
		s.expectMetadataSurvives(1, unitRack)
	}
}

func TestRacksHoldSevenVotersBackOnlyIfReadsWouldLoseByThem(t *testing.T) {
	s := layoutSimAt(t, format.SevenReplicas-1, 8, 1)
	s.labelRacks("aaabbcaa") // 5+3 does not survive the loss of rack a
	s.ok(raiseTo(format.SevenReplicas))
	s.rest()
	s.expect(7)
	s.addParity(erasure.Profile{K: 3, M: 4}) // this does, but the groups keep what they have
	s.rest()
	s.expect(7)
}
