// Package watch follows moves or replication from a command until the work ends, and shows its progress.
package watch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/base/retry"
)

const (
	pollInterval = time.Second
	pollShare    = 4                // a slow status takes at most one part in so many of the time
	maxInterval  = 10 * time.Second // between two polls
	outageLimit  = 5 * time.Minute  // without an answer
	blockedLimit = time.Minute      // long enough for a node to restart
	stalledLimit = 10 * time.Minute // of moves that do not advance, while no rebuild is due that could help
)

// The reasons why a watch ends early.
var (
	ErrInterrupted = errors.New("stopped watching; the cluster goes on with the work")
	ErrUnfinished  = errors.New("the work is not finished")
)

// Goal reports whether the work is done. An error means that it never will be.
type Goal func(*admin.Rebalance) (done bool, err error)

// Idle is reached when the cluster has nothing left to move.
func Idle(r *admin.Rebalance) (bool, error) { return r.State == admin.RebalanceIdle, nil }

// Drained returns the goal that nothing is left on some drives.
func Drained(drives []uint32) Goal {
	return func(r *admin.Rebalance) (bool, error) {
		done := true
		for _, id := range drives {
			i := slices.IndexFunc(r.Draining, func(d admin.DrainingDrive) bool { return d.Drive == id })
			if i < 0 {
				return false, fmt.Errorf("%w: drive %d is no longer being drained; it was activated or removed, or the drain was cancelled", ErrUnfinished, id)
			}
			done = done && r.Draining[i].Drained
		}
		return done, nil
	}
}

// Retired returns the goal that the retirement of a profile has finished.
func Retired(profile string) Goal {
	return func(r *admin.Rebalance) (bool, error) {
		i := slices.IndexFunc(r.Profiles, func(u admin.ProfileUse) bool { return u.Profile == profile })
		if i >= 0 && !r.Profiles[i].Retiring {
			return false, fmt.Errorf("%w: the retirement of profile %s was cancelled", ErrUnfinished, profile)
		}
		return i < 0, nil
	}
}

// Watcher polls the status. It is used once.
type Watcher struct {
	Status  func(context.Context) (admin.Rebalance, error)
	Goal    Goal
	Display *Display
	Timeout time.Duration // 0 is none
}

// Run returns when the goal is reached, with the last status that it saw, if any. The error is ErrInterrupted if ctx ends,
// and ErrUnfinished if the work is paused, stays blocked or outlasts the timeout.
func (w Watcher) Run(ctx context.Context) (*admin.Rebalance, error) {
	defer w.Display.clear()
	if w.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, w.Timeout, fmt.Errorf("%w after %s; the cluster goes on with it", ErrUnfinished, w.Timeout))
		defer cancel()
	}
	var last *admin.Rebalance
	answered, since := time.Now(), time.Now() // since when the patience has been the same
	for {
		began := time.Now()
		r, err := w.Status(ctx)
		switch {
		case ctx.Err() != nil:
		case err == nil:
			if last == nil || patience(last) != patience(&r) {
				since = time.Now()
			}
			last, answered = &r, time.Now()
			if done, err := w.judge(&r, time.Since(since)); done || err != nil {
				return last, err
			}
			w.Display.status(&r)
		case !retry.Transient(err):
			return last, err
		case time.Since(answered) >= outageLimit:
			return last, fmt.Errorf("no status for %s, so the state of the work is unknown: %w", outageLimit, err)
		default:
			w.Display.outage(time.Since(answered), err)
		}
		if !retry.Pause(ctx, min(max(pollInterval, pollShare*time.Since(began)), maxInterval)) {
			if cause := context.Cause(ctx); errors.Is(cause, ErrUnfinished) {
				return last, cause
			}
			return last, ErrInterrupted
		}
	}
}

// patience returns how long a status may last before the watch gives up, or 0 if the work goes on by itself.
func patience(r *admin.Rebalance) time.Duration {
	due := slices.ContainsFunc(r.Down, func(d admin.DownDrive) bool { return !d.RebuildAt.IsZero() })
	switch {
	case r.State == admin.RebalanceBlocked:
		return blockedLimit
	case r.State == admin.RebalanceWaiting && len(r.Holds) > 0 && !due:
		return stalledLimit
	}
	return 0
}

func (w Watcher) judge(r *admin.Rebalance, lasted time.Duration) (done bool, err error) {
	switch done, err = w.Goal(r); {
	case done || err != nil:
		return done, err
	case r.State == admin.RebalancePaused:
		return false, fmt.Errorf("%w, because moves are paused; run objstore admin rebalance resume", ErrUnfinished)
	case patience(r) > 0 && lasted >= patience(r):
		return false, fmt.Errorf("%w, and goes on by itself once this is fixed:\n%s", ErrUnfinished, strings.Join(r.Holds, "\n"))
	}
	return false, nil
}
