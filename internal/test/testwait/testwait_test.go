package testwait

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollEndsWithTheFirstOfConditionLimitAndContext(t *testing.T) {
	const soon, never = time.Second, time.Hour
	for _, c := range []struct {
		holds, limit, cancel time.Duration
		want                 bool
	}{
		{soon, never, never, true},
		{soon, soon, never, true},
		{0, 0, 0, true},
		{never, soon + Slow/2, never, false},
		{never, never, soon, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.cancel)
			defer cancel()
			began := time.Now()
			got := Poll(ctx, c.limit, Slow, func() bool { return time.Since(began) >= c.holds })
			if got != c.want || time.Since(began) != min(c.holds, c.limit, c.cancel) {
				t.Errorf("%+v: %t after %s", c, got, time.Since(began))
			}
		})
	}
}

func TestRetryPausesLongerAfterSlowTriesAndReturnsTheLastError(t *testing.T) {
	for took, want := range map[time.Duration]string{0: "try 101", Slow: "try 21", time.Second: "try 6"} {
		synctest.Test(t, func(t *testing.T) {
			tries := 0
			err := Retry(10*time.Second, func() error {
				time.Sleep(took)
				tries++
				return fmt.Errorf("try %d", tries)
			})
			if err == nil || err.Error() != want {
				t.Errorf("tries of %s: %v, expected %s", took, err, want)
			}
		})
	}
}

type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) { r.message = fmt.Sprintf(format, args...) }

func TestUntilFailsOnlyIfTheConditionNeverHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for holds, want := range map[bool]string{true: "", false: "not within 5m0s: a leader"} {
			r := &fatalRecorder{TB: t}
			Until(r, "a leader", func() bool {
				time.Sleep(time.Minute)
				return holds
			})
			if r.message != want {
				t.Errorf("got %q, expected %q", r.message, want)
			}
		}
	})
}
