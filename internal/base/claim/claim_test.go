package claim

import (
	"slices"
	"testing"

	"objstore/internal/ident"
)

func TestAPeerAcceptsOnlyTheNewestStart(t *testing.T) {
	at := func(addr string) Start { return Start{ID: ident.New(), Address: addr} }
	first := at("a:1").Restart(Start{})
	second, sibling := at("a:1").Restart(first), at("a:1").Restart(first)
	moved := at("b:1").Takeover(first)
	for _, c := range []struct {
		name      string
		known, s  Start
		wantTaken bool
	}{
		{"the first start that it sees", Start{}, first, true},
		{"the same start again", first, first, true},
		{"a restart", first, second, true},
		{"the predecessor", second, first, false},
		{"a second restart from the same folders", second, sibling, false},
		{"a new claim", at("a:1").Restart(second), moved, true},
		{"any number of restarts at the old place", moved, at("a:1").Restart(at("a:1").Restart(second)), false},
		{"a restart at a new address", at("a:1").Restart(second), at("c:1").Restart(first), true},
		{"any number of restarts at the old address", at("c:1").Restart(first), at("a:1").Restart(second), false},
		{"a new address that missed a claim", moved, at("c:1").Restart(second), false},
		{"a restart at the new place", moved, at("b:1").Restart(moved), true},
	} {
		if got := Accepts(c.known, c.s); got != c.wantTaken {
			t.Errorf("%s: accepted %v, want %v", c.name, got, c.wantTaken)
		}
	}
	if rival := at("c:1").Takeover(first); Accepts(moved, rival) == Accepts(rival, moved) {
		t.Error("of two concurrent claims, exactly one must supersede the other")
	}
}

func TestUnknownLocksAreNotTheSame(t *testing.T) {
	known := Start{Lock: ident.New()}
	if !known.SameLock(known) || (Start{}).SameLock(Start{}) {
		t.Error("exactly the known lock must equal itself")
	}
}

func TestAClaimWaitsForEveryOtherMember(t *testing.T) {
	groups := [][]ident.Node{{1, 2, 3, 4, 5}, {1, 1, 6}, {6, 5, 1}}
	accepted := func(n ident.Node) bool { return n >= 2 && n <= 4 }
	if missing := Missing(1, groups, accepted); !slices.Equal(missing, []ident.Node{5, 6}) {
		t.Errorf("waits for %v, want nodes 5 and 6", missing)
	}
	if missing := Missing(1, [][]ident.Node{{1}, {1, 2, 3}}, accepted); len(missing) > 0 {
		t.Errorf("waits for %v, although all have accepted", missing)
	}
}
