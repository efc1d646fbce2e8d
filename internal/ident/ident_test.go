package ident

import (
	"bytes"
	"testing"
)

func TestIDsWithTimeSortByTimeAndKeep80RandomBits(t *testing.T) {
	high := ID(bytes.Repeat([]byte{0xff}, 16))
	for _, ms := range []int64{0, 255, 1_798_000_000_000, 1<<47 - 1} {
		if earlier, later := high.WithTime(ms), (ID{}).WithTime(ms+1); earlier.Compare(later) >= 0 {
			t.Errorf("%s at %d ms does not sort before %s", earlier, ms, later)
		}
		if got := high.WithTime(ms); !bytes.Equal(got[6:], high[6:]) {
			t.Errorf("%s at %d ms has lost random bits", got, ms)
		}
	}
}
