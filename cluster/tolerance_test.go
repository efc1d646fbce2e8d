package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/erasure"
	"objstore/internal/ident"
)

func (s *simulation) expectDescribed(want ...string) {
	s.t.Helper()
	text := strings.Join(DescribeLayout(s.s.View()), "\n")
	for _, w := range want {
		if !strings.Contains(text, w) {
			s.t.Errorf("%q is missing in\n%s", w, text)
		}
	}
}

// moveAll gives the slots of one drive to another, in the PGs that do not have that yet.
func (s *simulation) moveAll(from, to ident.Drive) {
	v := s.s.View()
	cmd := Command{Op: OpStartMoves, Epoch: v.Epoch}
	for _, p := range v.PGs {
		if slot := slices.Index(p.Drives, from); slot >= 0 && !slices.Contains(p.Drives, to) {
			cmd.Moves = append(cmd.Moves, SlotMove{PG: p.ID, Slot: uint8(slot), From: from, To: to})
		}
	}
	s.ok(cmd)
}

func (s *simulation) finishMoves() {
	v := s.s.View()
	cmd := Command{Op: OpFinishMoves}
	for _, p := range v.PGs {
		for _, m := range p.Moves {
			cmd.Finished = append(cmd.Finished, FinishedMove{PG: p.ID, Slot: m.Slot, Epoch: m.Epoch})
		}
	}
	for _, cmd.Group = range sortedKeys(v.Groups)[1:] {
		s.ok(cmd)
	}
}

func TestTheCountedToleranceOfANewClusterIsItsArithmetic(t *testing.T) {
	for _, size := range [][2]int{{1, 1}, {1, 4}, {2, 2}, {3, 1}, {5, 2}, {8, 1}} {
		v := layoutSim(t, size[0], size[1]).s.View()
		a := ArithmeticOf(v)
		if reads, writes := toleranceOf(v, a.Unit).serves(); reads != a.ServeReads() || writes != a.ServeWrites() || !slices.Equal(DescribeLayout(v), Describe(a)) {
			t.Errorf("%v: counted %d and %d for %+v: %q", size, reads, writes, a, DescribeLayout(v))
		}
	}
}

func TestTheDescriptionFollowsASingleNodeAsItGrows(t *testing.T) {
	s := layoutSim(t, 1, 3)
	s.addNode(1)
	s.addNode(1)
	s.rest()
	s.expectDescribed("any 2 drives, but not of every node", "Up to 3 shards",
		"some reads may fail; with 1 node down, all writes above 8 KiB fail")
	s.moveAll(2, 4)
	s.moveAll(3, 5)
	s.expectDescribed("Unfinished moves: 32", "but not of every node", "with 1 node down, some reads may fail; with any 1 node down, all writes work")
	s.finishMoves()
	s.expectDescribed("Profile 1+2 on 3 nodes", "with any 1 node down, all reads and writes work")
}

func TestTheDescriptionCountsOlderProfilesAndUnfinishedRebuilds(t *testing.T) {
	s := layoutSim(t, 1, 1)
	s.addNode(1)
	s.rest()
	s.moveAll(1, 2)
	s.finishMoves()
	if a := ArithmeticOf(s.s.View()); a.RF != 1 {
		t.Errorf("%+v, but the groups have one voter", a)
	}
	s.addNode(1)
	s.addNode(1)
	s.rest()
	p := erasure.Profile{K: 1, M: 2}
	s.ok(Command{Op: OpAddPGs, PGs: []PG{{ID: 16, Set: 16, Profile: p, Drives: []ident.Drive{1, 2, 3}}}})
	s.ok(Command{Op: OpSetProfile, Profile: p})
	s.expectDescribed("Profile 1+2: fully written objects survive the loss of any 2 nodes", "Older profile 1+0: any objects that still have it have NO REDUNDANCY",
		"some reads may fail; with any 1 node down, all writes work")
	s.setOut(true, 3)
	s.moveAll(3, 4)
	s.expectDescribed("Profile 1+2: fully written objects survive the loss of any 1 node")
}

func TestTheDescriptionSaysWhetherARackMayFail(t *testing.T) {
	s := layoutSim(t, 6, 1)
	label := func(racks, from ident.Node) {
		for n := from; n <= 6; n++ {
			s.ok(Command{Op: OpSetRack, Node: &Node{ID: n, Rack: fmt.Sprint("r", n%racks)}})
		}
		s.rest()
	}
	label(2, 3)
	s.expectDescribed("OBJ_RACK is not set on 2 nodes")
	label(2, 1)
	s.expectDescribed("Racks: with 1 rack down, some reads may fail; with 1 rack down, all writes above 8 KiB fail")
	label(3, 1)
	s.expectDescribed("Racks: with any 1 rack down, all reads work; with 1 rack down, all writes above 8 KiB fail")
	label(5, 1)
	s.expectDescribed("Racks: with any 1 rack down, all reads work; with 1 rack down, such as r1, all writes above 8 KiB fail")
	label(1, 1)
	s.expectDescribed("Racks: with 1 rack down, all reads and writes fail")
}

func TestTheDescriptionSaysSomeWritesWhileAnyPlacementGroupKeepsItsQuorum(t *testing.T) {
	s := layoutSim(t, 7, 1)
	for n := ident.Node(1); n <= 7; n++ {
		s.ok(Command{Op: OpSetRack, Node: &Node{ID: n, Rack: fmt.Sprint("r", n%6)}})
	}
	s.rest()
	s.expectDescribed("all reads work; with 1 rack down, some writes may fail")
}
