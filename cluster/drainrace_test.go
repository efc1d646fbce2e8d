package cluster

import (
	"slices"
	"testing"

	"objstore/metadata/host"
)

func TestLearnersThatAppearAfterADrainDoNotHoldUpTheRemoval(t *testing.T) {
	s := layoutSim(t, 4, 1)
	node := s.addNode(1)
	drives := s.drivesOf(node)
	for n := 0; !slices.ContainsFunc(s.raft.groups[1], func(m host.Member) bool { return m.Node == node }); n++ {
		pass(t, s.controller, s.raft, 1)
		if n == 100 {
			t.Fatal("the new node gets no replica")
		}
	}
	s.setMode(ModeDrain, drives...)
	recorded, most := s.s.View().ReplicasOn(drives), 0
	for range 2 * len(s.raft.groups) {
		pass(t, s.controller, s.raft, 1)
		most = max(most, s.s.View().ReplicasOn(drives))
		if votes := s.s.View().VotersOn(drives); votes > 0 {
			t.Fatalf("the drained node got %d votes", votes)
		}
	}
	if recorded > 0 || most == 0 {
		t.Fatalf("%d replicas at the drain and up to %d afterwards; want learners that are recorded late", recorded, most)
	}
	s.expect(3, drives...)
	if s.s.View().VotersOn(s.drivesOf(1, 2, 3, 4)) != 3*len(s.raft.groups) {
		t.Error("VotersOn does not count the votes of the other nodes")
	}
}
