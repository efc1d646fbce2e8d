package host

import "testing"

func TestALeaderShowsADisputeUntilAMajorityAgrees(t *testing.T) {
	w := scripted(t, 2, "")
	for _, wrong := range []bool{false, true, false} {
		w.nodes[1].setWrongRow(wrong)
		w.compare(true)
		w.settle(3)
		if s := w.nodes[0].replica(simGroup).shared.status.Load(); s.Disputed != wrong || w.err != nil {
			t.Fatalf("with a wrong row: %t, the status is %+v: %v", wrong, s, w.err)
		}
	}
}

func TestAnAgreementOnOtherRowsEndsNoDispute(t *testing.T) {
	check := func(index uint64, from, next string) *hashResult {
		return &hashResult{hashAt: hashAt{index: index}, from: []byte(from), next: []byte(next)}
	}
	for h, want := range map[*hashResult]bool{
		check(5, "c", "e"): true, check(9, "b", "d"): true,
		check(4, "c", "e"): false, check(9, "a", "c"): false, check(9, "e", "g"): false,
	} {
		if h.repeats(check(5, "c", "e")) != want {
			t.Errorf("%+v: want %t", h, want)
		}
	}
}
