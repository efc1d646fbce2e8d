package retry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/oerr"
)

func TestWaitEndsWithTheFirstOfTimeSignalAndContext(t *testing.T) {
	const soon, never = time.Second, time.Hour
	for _, c := range []struct {
		limit, signal, cancel time.Duration
		want                  bool
	}{{soon, never, never, true}, {never, soon, never, true}, {never, never, soon, false}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.cancel)
			defer cancel()
			wake, began := make(chan struct{}, 1), time.Now()
			defer time.AfterFunc(c.signal, func() {
				Signal(wake)
				Signal(wake)
				Signal(wake)
			}).Stop()
			if got := Wait(ctx, wake, c.limit); got != c.want || time.Since(began) != soon {
				t.Errorf("%+v: %t after %s", c, got, time.Since(began))
			}
		})
	}
}

func TestAnEndedContextWinsOverAnElapsedPause(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		if Pause(ctx, 0) || !Pause(t.Context(), 0) {
			t.Fatal("the result does not follow the context")
		}
	}
}

func TestNextDoublesExactlyBetweenItsBounds(t *testing.T) {
	for previous, want := range map[time.Duration]time.Duration{0: 4, 1: 4, 4: 8, 8: 16, 16: 20, 20: 20} {
		if got := Next(previous, 4, 20); got != want {
			t.Errorf("after %s: %s, expected %s", previous, got, want)
		}
	}
	if got := Next(0, 30, 20); got != 20 {
		t.Errorf("a first delay above the limit: %s, expected the limit", got)
	}
}

func TestBackoffDoublesUpToItsLimitWithJitter(t *testing.T) {
	for failures, most := range map[int]time.Duration{1: 4, 2: 8, 3: 16, 4: 20, 1 << 30: 20} {
		low, high := most, time.Duration(0)
		for range 1000 {
			d := Backoff(failures, 4, 20)
			low, high = min(low, d), max(high, d)
		}
		if low != most/2 || high != most {
			t.Errorf("%d failures: %s to %s, expected %s to %s", failures, low, high, most/2, most)
		}
	}
}

func TestOnlyErrorsThatMayPassAreTransient(t *testing.T) {
	cause := errors.New("cause")
	if !Transient(oerr.E("op", oerr.Busy, cause)) || Transient(oerr.E("op", oerr.Exists, cause)) || Transient(nil) {
		t.Error("expected only Busy to be transient")
	}
}

func TestOnceMoreRepeatsOnlyAQuickFailureThatMayPass(t *testing.T) {
	passing, final := errors.New("passing"), errors.New("final")
	for _, c := range []struct {
		err             error
		takes, deadline time.Duration
		want            int
	}{
		{nil, 0, time.Hour, 1},
		{final, 0, time.Hour, 1},
		{passing, onceMoreWithin - 1, time.Hour, 2},
		{passing, onceMoreWithin, time.Hour, 1},
		{passing, 0, time.Millisecond, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			calls := 0
			last, err := OnceMore(ctx, func(err error) bool { return !errors.Is(err, final) }, func() (int, error) {
				<-time.After(c.takes)
				calls++
				return calls, c.err
			})
			if calls != c.want || last != calls || !errors.Is(err, c.err) {
				t.Errorf("%+v: %d calls, and the result %d, %v", c, calls, last, err)
			}
		})
	}
}
