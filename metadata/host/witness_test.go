package host

import (
	"slices"
	"testing"
)

func TestCopiesOfAWrongRowOutvoteNoHealthyReplica(t *testing.T) {
	for _, voters := range []int{3, 5, 7} {
		needsGuard(t, voters, guardWitness, func(w *world) { w.spreadWrongRow(slices.Clone(w.nodes)) })
	}
}

func TestAWrongRowAndItsCopyAreReportedAndTheMarkSurvivesACrash(t *testing.T) {
	w := scripted(t, 3, "")
	a, b := w.nodes[0], w.nodes[1]
	a.setWrongRow(true)
	w.recreate(b)
	w.must("crash", b.crash())
	w.settle(3)
	reported := false
	a.core.onEvent = func(e Event) { reported = reported || e.Kind == EventHashDisagreement }
	w.compare(true)
	if !reported || !b.hasWrongRow() || w.err != nil {
		t.Fatalf("reported: %t, copied: %t, %v", reported, b.hasWrongRow(), w.err)
	}
}

func TestHealthyReplicasOutvoteAWrongRowAndItsCopy(t *testing.T) {
	w := scripted(t, 5, "")
	w.nodes[0].setWrongRow(true)
	w.recreate(w.nodes[1])
	w.compare(true)
	w.settle(20)
	for i, x := range w.nodes {
		if x.replica(simGroup).stopped != (i < 2) {
			t.Errorf("node %d: stopped is %t: %v", x.id, i >= 2, w.err)
		}
	}
}

func TestCopiesOfTheOnlyGoodReplicaBecomeWitnessesAfterAPass(t *testing.T) {
	w := scripted(t, 3, "")
	a := w.nodes[0]
	b := w.nodes[1]
	c := w.nodes[2]
	for range 100 { // several ranges
		w.load.(*registerLoad).set(a)
		w.quiet()
	}
	w.recreate(b)
	w.recreate(c)

	w.cutOff(c) // it might be the healthy one
	for w.compare(false); len(a.replica(simGroup).hashFrom) > 0; {
		w.compare(false)
	}
	clear(w.cut)
	w.settle(3)
	w.compare(false)
	if b.replica(simGroup).copied == nil {
		t.Fatal("a copy was verified by its source alone, or by one range")
	}
	for len(a.replica(simGroup).hashFrom) > 0 {
		w.compare(false)
	}
	for _, x := range []*simNode{b, c} {
		w.must("flush", x.stores.state.flush())
		w.must("crash", x.crash())
	}
	w.serves(maxHealRounds, w.nodes...)
	a.setWrongRow(true)
	w.compare(true)
	w.settle(3)
	if !a.replica(simGroup).stopped || w.err != nil {
		t.Fatalf("the former copies did not outvote a wrong row: %v%s", w.err, w.describe())
	}
}

func TestACopyIsComparedSoonAfterItsSnapshot(t *testing.T) {
	w := scripted(t, 3, "")
	a, b := w.nodes[0], w.nodes[1]
	a.core.cfg.HashTicks, a.replica(simGroup).hashTicks = 6000, 6000
	w.recreate(b)
	w.settle(3)
	if b.replica(simGroup).copied != nil || w.err != nil {
		t.Fatalf("the copy is not verified: %v", w.err)
	}
}

func TestACopysReportMarksItsSender(t *testing.T) {
	marked := appendHashReport(nil, 7, hashReport{from: 1 | 1<<63, to: 2, index: 3, hash: 4})
	got := appendHashReport(nil, 7, hashReport{from: 1, to: 2, index: 3, hash: 4, copied: true})
	if !slices.Equal(got, marked) {
		t.Fatalf("%x", got)
	}
}
