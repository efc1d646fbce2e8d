package copier

import (
	"math/rand/v2"
	"testing"

	"objstore/internal/test/testcluster"
)

// Store 0 has changes that it never sent, and store 1 has the clients. Both repeat the same few bodies.
//
//test:race-soak
func TestAFailbackKeepsWhatTheLiveSiteServesAndLeavesNoConflict(t *testing.T) {
	for seed := range uint64(testcluster.SoakSize(4000, 100_000)) {
		random := rand.New(rand.NewPCG(seed, 0))
		changes := func(most int) (steps string) {
			for range random.IntN(most + 1) {
				steps += string("abcabc--<"[random.IntN(9)])
			}
			return steps
		}
		m := newSites()
		m.withoutMarkers[0] = seed&1 == 1
		played := "0" + changes(2) + ">" + changes(4) + " 1" + changes(4)
		m.act(played)
		ownState := true
		for _, step := range []string{"1?", "1" + changes(2) + ">"} {
			played += " " + step
			if m.act(step).conflict != nil {
				m.act("1=")
			}
			ownState = ownState && len(m.stores[1]) > 0
		}
		if !ownState {
			continue
		}
		want, before := m.serves(1), m.spell(0)
		// The log delivers the old changes one at a time.
		for _, v := range m.stores[0] {
			m.evidence[0].BeforeSeq = sequence(v.ID) + 1
			m.sync(0, false)
			m.evidence[0].BeforeSeq = 0
		}
		for _, step := range []string{"0>", "1?", "0?"} {
			if p := m.act(step); p.conflict != nil || m.serves(0) != want || m.serves(1) != want {
				t.Errorf("seed %d, markers=%t: after %s, store 0 had %q; %s ended with %q and %q, want %s: %v",
					seed, !m.withoutMarkers[0], played, before, step, m.spell(0), m.spell(1), want, p.conflict)
				break
			}
		}
	}
}
