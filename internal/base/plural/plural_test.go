package plural

import "testing"

func TestCountAddsOnlyAnS(t *testing.T) {
	for n, want := range map[int]string{0: "0 nodes", 1: "1 node", 2: "2 nodes", 1200: "1200 nodes"} {
		if got := Count(n, "node"); got != want {
			t.Errorf("%q, expected %q", got, want)
		}
	}
}

func TestFirstCountsTheNamesBeyondTheLimit(t *testing.T) {
	names := []string{"a", "b", "c", "d"}
	for n, want := range []string{"", "a", "a, b", "a, b and 1 more", "a, b and 2 more"} {
		if got := First(names[:n], 2); got != want {
			t.Errorf("%q, expected %q", got, want)
		}
	}
}
