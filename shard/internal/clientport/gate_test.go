package clientport

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestGateRetriesWithABoundedBackOffUntilATestPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		var pauses []int
		last := time.Now()
		test := func(context.Context) error {
			pauses, last = append(pauses, int(time.Since(last).Seconds())), time.Now()
			if len(pauses) < 8 {
				return context.DeadlineExceeded
			}
			return nil
		}
		for range 600 {
			g.Run(t.Context(), Name{}, test)
			if err := g.Err(); errors.Is(err, ErrSelfTest) != (len(pauses) < 8) || errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("after %d tests: %v", len(pauses), err)
			}
			time.Sleep(time.Second)
		}
		if want := []int{0, 2, 4, 8, 16, 32, 60, 60}; !slices.Equal(pauses, want) || g.Result() != (SelfTest{Passed: true, Failures: 7}) {
			t.Errorf("pauses of %v s and %+v, expected %v and a pass", pauses, g.Result(), want)
		}
	})
}

func TestAnInterruptedTestLeavesTheGateClosedWithoutAFailure(t *testing.T) {
	var g Gate
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	g.Run(ctx, Name{}, context.Context.Err)
	if g.Err() == nil || g.Result() != (SelfTest{}) {
		t.Errorf("%v, %+v", g.Err(), g.Result())
	}
}
