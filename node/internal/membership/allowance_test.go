package membership

import (
	"testing"
	"time"
)

func TestStrangersGetABurstAndThenOneAtATime(t *testing.T) {
	var a allowance
	now := time.Unix(1_700_000_000, 0)
	count := func() (n int) {
		for range 1000 {
			if a.allow(now) {
				n++
			}
		}
		return n
	}
	if n := count(); n != strangerBurst {
		t.Errorf("%d at once, expected %d", n, strangerBurst)
	}
	now = now.Add(3 * strangerEvery)
	if n := count(); n != 3 {
		t.Errorf("%d after %s, expected 3", n, 3*strangerEvery)
	}
	now = now.Add(time.Hour)
	if n := count(); n != strangerBurst {
		t.Errorf("%d after an hour, expected %d", n, strangerBurst)
	}
}
