package watch

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

const mib = 1 << 20

func moving(movedMiB, remainingMiB uint64) admin.Rebalance {
	return admin.Rebalance{State: admin.RebalanceMoving, Moves: []admin.MoveCount{{Reason: "drain", Started: 3}},
		MovedBytes: movedMiB * mib, RemainingBytes: remainingMiB * mib, BytesPerSecond: mib, ETASeconds: float64(remainingMiB)}
}

// script returns the status at a number of seconds into the watch.
type script func(second uint64) (admin.Rebalance, error)

// run watches a script in fake time.
func run(t *testing.T, w Watcher, interruptAfter time.Duration, s script) (output string, took time.Duration, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		began := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		defer time.AfterFunc(interruptAfter, cancel).Stop()
		w.Display = NewDisplay(&out, "xterm", false)
		w.Status = func(context.Context) (admin.Rebalance, error) { return s(uint64(time.Since(began) / time.Second)) }
		_, err = w.Run(ctx)
		output, took = out.String(), time.Since(began)
	})
	return output, took, err
}

func TestAWatchPrintsPlainLinesAndOutlastsAnOutage(t *testing.T) {
	out, took, err := run(t, Watcher{Goal: Idle}, time.Hour, func(second uint64) (admin.Rebalance, error) {
		switch {
		case second >= 60:
			return admin.Rebalance{State: admin.RebalanceIdle}, nil
		case second > 10 && second < 30:
			return admin.Rebalance{}, oerr.Errorf("test", oerr.Unavailable, "connection refused")
		}
		return moving(second%40, 100-second), nil // a second round of moves counts from 0
	})
	want := ` 0% 0 B of 100 MiB, 3 moves left, 1.0 MiB/s, ETA 1m40s
10% 10.0 MiB of 100 MiB, 3 moves left, 1.0 MiB/s, ETA 1m30s
no status for 5s; retrying: connection refused
no status for 15s; retrying: connection refused
30% 30.0 MiB of 100 MiB, 3 moves left, 1.0 MiB/s, ETA 1m10s
40% 40.0 MiB of 100 MiB, 3 moves left, 1.0 MiB/s, ETA 1m0s
50% 50.0 MiB of 100 MiB, 3 moves left, 1.0 MiB/s, ETA 50s
`
	if err != nil || took != time.Minute || out != want {
		t.Errorf("ended after %s with %v and printed:\n%s", took, err, out)
	}
}

func TestAWatchThatCannotFinishSaysWhy(t *testing.T) {
	blocked := admin.Rebalance{State: admin.RebalanceBlocked, Holds: []string{"no space"}}
	stalled := admin.Rebalance{State: admin.RebalanceWaiting, Holds: []string{"n2 is down"}}
	due := stalled
	due.Down = []admin.DownDrive{{RebuildAt: time.Now()}}
	draining := func(drained bool) admin.Rebalance {
		r := moving(0, 1)
		r.Draining = []admin.DrainingDrive{{DriveRef: admin.DriveRef{Drive: 4}, Drained: true}, {DriveRef: admin.DriveRef{Drive: 5}, Drained: drained}}
		return r
	}
	refused, away := oerr.Errorf("test", oerr.PermissionDenied, "not root"), oerr.Errorf("test", oerr.Unavailable, "no quorum")
	for name, c := range map[string]struct {
		watcher Watcher
		status  admin.Rebalance
		failure error
		want    error
		text    string
		after   time.Duration
	}{
		"paused":          {watcher: Watcher{Goal: Idle}, status: admin.Rebalance{State: admin.RebalancePaused}, want: ErrUnfinished, text: "rebalance resume"},
		"blocked":         {watcher: Watcher{Goal: Idle}, status: blocked, want: ErrUnfinished, text: "no space", after: blockedLimit},
		"stalled":         {watcher: Watcher{Goal: Idle}, status: stalled, want: ErrUnfinished, text: "n2 is down", after: stalledLimit},
		"rebuild due":     {watcher: Watcher{Goal: Idle}, status: due, want: ErrInterrupted, after: time.Hour},
		"timeout":         {watcher: Watcher{Goal: Idle, Timeout: time.Minute}, status: moving(0, 1), want: ErrUnfinished, text: "after 1m0s", after: time.Minute},
		"interrupted":     {watcher: Watcher{Goal: Idle}, status: admin.Rebalance{State: admin.RebalanceWaiting}, want: ErrInterrupted, after: time.Hour},
		"unknown state":   {watcher: Watcher{Goal: Idle}, want: ErrInterrupted, after: time.Hour},
		"no answer":       {watcher: Watcher{Goal: Idle}, failure: away, want: away, text: "unknown", after: outageLimit},
		"refused":         {watcher: Watcher{Goal: Idle}, failure: refused, want: refused},
		"drain cancelled": {watcher: Watcher{Goal: Drained([]uint32{4})}, status: admin.Rebalance{State: admin.RebalanceIdle}, want: ErrUnfinished, text: "cancelled"},
		"half drained":    {watcher: Watcher{Goal: Drained([]uint32{5, 4})}, status: draining(false), want: ErrInterrupted, after: time.Hour},
		"drained":         {watcher: Watcher{Goal: Drained([]uint32{4, 5})}, status: draining(true)},
	} {
		_, took, err := run(t, c.watcher, time.Hour, func(uint64) (admin.Rebalance, error) { return c.status, c.failure })
		if !errors.Is(err, c.want) || took != c.after || !strings.Contains(oerr.Message(err), c.text) {
			t.Errorf("%s: ended after %s with %v", name, took, err)
		}
	}
}

func TestOnlyHoldsThatLastAreShownAndOnlyOnce(t *testing.T) {
	out, _, err := run(t, Watcher{Goal: Idle}, time.Hour, func(second uint64) (admin.Rebalance, error) {
		switch {
		case second == 120:
			return admin.Rebalance{State: admin.RebalanceIdle}, nil
		case second == 20:
			return admin.Rebalance{State: admin.RebalanceWaiting, Holds: []string{"an election"}}, nil
		case second > 70:
			return admin.Rebalance{State: admin.RebalanceBlocked, Holds: []string{"n2 is down"}}, nil
		}
		return moving(0, 1), nil
	})
	if err != nil || strings.Count(out, "n2 is down") != 1 || strings.Contains(out, "an election") {
		t.Errorf("ended with %v and printed:\n%s", err, out)
	}
}

func TestACancelledRetirementIsNotFinished(t *testing.T) {
	for _, tc := range []struct {
		listed admin.ProfileUse
		done   bool
		err    error
	}{
		{admin.ProfileUse{Profile: "1+0", Retiring: true}, false, nil},
		{admin.ProfileUse{Profile: "1+0"}, false, ErrUnfinished},
		{admin.ProfileUse{Profile: "4+2", Retiring: true}, true, nil},
	} {
		if done, err := Retired("1+0")(&admin.Rebalance{Profiles: []admin.ProfileUse{tc.listed}}); done != tc.done || !errors.Is(err, tc.err) {
			t.Errorf("%+v: got %t, %v", tc.listed, done, err)
		}
	}
}
