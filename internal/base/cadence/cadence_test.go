package cadence

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

func TestTasksFallInStepAndNeverWaitLonger(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 10_000 {
		pause := time.Duration(1+r.IntN(10_000)) * time.Millisecond
		now := time.Duration(r.Int64N(int64(time.Hour)))
		if wait := next(now, pause); wait <= 0 || wait > pause || (now+wait)%pause != 0 {
			t.Fatalf("at %v, the next multiple of %v is not in %v", now, pause, wait)
		}
		for round := 1; round <= 8; round++ {
			wait := align(now, pause)
			if wait > pause || wait < pause*3/4 {
				t.Fatalf("at %v, a pause of %v became %v", now, pause, wait)
			}
			now += wait
			if round >= 4 {
				if now%pause != 0 {
					t.Fatalf("round %d with a pause of %v is at %v", round, pause, now)
				}
				now += pause / 10 // the task's own work
			}
		}
	}
}

func TestNoPauseStaysNoPause(t *testing.T) {
	if wait := Align(0); wait != 0 {
		t.Errorf("waits for %v", wait)
	}
}

func TestSimulatedTimeHasNoRandomPhase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if wait := Next(time.Second); wait != time.Second {
			t.Errorf("waits for %v", wait)
		}
	})
}
