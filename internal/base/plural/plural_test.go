package plural

import "testing"

func TestCountAddsOnlyAnS(t *testing.T) {
	for n, want := range map[int]string{0: "0 nodes", 1: "1 node", 2: "2 nodes", 1200: "1200 nodes"} {
		if got := Count(n, "node"); got != want {
			t.Errorf("%q, expected %q", got, want)
		}
	}
}
