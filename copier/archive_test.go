package copier

import "testing"

func TestARuleWithoutMarkersFollowsNoDeletion(t *testing.T) {
	for name, c := range map[string]struct {
		steps, want string
		conflict    bool
	}{
		"a purge":                              {"0ab><><>?", " ab", false},
		"a rollback":                           {"0ab><>", "a ab", false},
		"a rollback that a walk finds":         {"0ab><?", "a ab", false},
		"a rollback, and the sender wins":      {"0ab><=", "a ab", false},
		"a rollback after the copy expired":    {"0ab> 1~ 0<>?", "a b", false},
		"a write after that":                   {"0ab> 1~ 0<>c>", "ac bc", false},
		"a write after a rollback":             {"0ab><>c>", "ac abc", false},
		"a deletion":                           {"0a>->?", "a- a", false},
		"a version that was deleted at once":   {"0a>b->", "ab- ab", false},
		"an old backup is still a conflict":    {"0ab><#?", "a ab", true},
		"so is a write at the destination":     {"0a> 1x 0?", "a ax", true},
		"against which the sender can win":     {"0a> 1x 0=", "a axa", false},
		"a write has lost against a deletion":  {"0a>b 1-= 0>?", "ab- a-", false},
		"and the key is then written again":    {"0a>b 1-= 0c>", "ab-c a-c", false},
		"a write still meets a later deletion": {"0a>b 1- 0>", "ab a-", true},
	} {
		m := newSites()
		m.withoutMarkers[0] = true
		p := m.act(c.steps)
		if got := m.spell(0) + " " + m.spell(1); got != c.want || (p.conflict != nil) != c.conflict || p.skipped != nil {
			t.Errorf("%s: got %q, want %q: %+v", name, got, c.want, p)
		}
	}
}

func TestARuleWithoutMarkersCoversALateCopyOnlyWithTheNewestVersion(t *testing.T) {
	for steps, want := range map[string]string{"0?": "abab", "0<?": "aba"} {
		m := newSites()
		m.withoutMarkers[0] = true
		m.act("0ab>!")
		m.locked = true
		if p := m.act(steps); m.spell(1) != want || p.conflict != nil {
			t.Errorf("%s: got %s, want %s: %+v", steps, m.spell(1), want, p)
		}
	}
}
