package benchprobe

import (
	"slices"
	"testing"
)

func TestTheIntervalNarrowsWithMoreRounds(t *testing.T) {
	for pairs, want := range map[int]string{1: "", 5: "1.000 (0.930 to 1.075)", 50: "1.000 (0.981 to 1.019)"} {
		if got := Interval(slices.Repeat([]float64{1.1, 1 / 1.1}, pairs)); got != want {
			t.Errorf("%d rounds: got %q, want %q", 2*pairs, got, want)
		}
	}
}
