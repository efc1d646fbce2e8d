package clientport

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/verbs"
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

func TestAnOpenGateClosesOnlyIfARepeatedTestConfirmsTheAdaptersFault(t *testing.T) {
	const fault = verbs.StatusLocalProtection
	for name, c := range map[string]struct {
		observed, result error
		tests            int
		open             bool
	}{
		"confirmed":     {fault, fault, 1, false},
		"a single one":  {fault, nil, 1, true},
		"a busy port":   {fault, context.DeadlineExceeded, 1, true},
		"a dead client": {verbs.StatusRetryExceeded, fault, 0, true},
		"a wrong MTU":   {verbs.StatusLocalLength, fault, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var g Gate
			g.Run(t.Context(), Name{}, context.Context.Err)
			g.Observe(c.observed)
			tests := 0
			for range 3 {
				g.Run(t.Context(), Name{}, func(context.Context) error {
					tests++
					return c.result
				})
			}
			if tests != c.tests || (g.Err() == nil) != c.open || g.Result().Passed != c.open {
				t.Errorf("%s: %d tests and %+v, expected %d", name, tests, g.Result(), c.tests)
			}
		})
	}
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
