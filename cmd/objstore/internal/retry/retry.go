// Package retry has the waiting and retrying that the node's components share.
package retry

import (
	"context"
	"log/slog"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	attemptTimeout = 10 * time.Second
	attemptPause   = 200 * time.Millisecond
	firstWarning   = 5 * time.Second
)

// Pause waits for d. It returns false if ctx ends first.
func Pause(ctx context.Context, d time.Duration) bool { return Wait(ctx, nil, d) }

// Wait waits for a signal, but no longer than d. It returns false if ctx ends first.
func Wait(ctx context.Context, signal <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-signal:
	case <-t.C:
	}
	return true
}

// Signal wakes the goroutine that waits on ch, which must have room for one value. It does not block.
func Signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Transient reports whether a call that failed with err may succeed later.
func Transient(err error) bool {
	switch oerr.KindOf(err) {
	case oerr.Unavailable, oerr.DeadlineExceeded, oerr.OutcomeUnknown, oerr.NotLeader, oerr.Busy:
		return true
	default:
		return false
	}
}

// Until calls f until it succeeds, fails permanently or ctx ends. It logs warning at growing intervals while it retries.
func Until(ctx context.Context, log *slog.Logger, warning string, f func(context.Context) error) error {
	began, quiet := time.Now(), firstWarning
	for {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := f(attempt)
		cancel()
		if err == nil || !Transient(err) {
			return err
		}
		if took := time.Since(began); took > quiet {
			quiet = 2 * took
			log.Warn(warning, "for", took.Round(time.Second), "error", err)
		}
		if !Pause(ctx, attemptPause) {
			return context.Cause(ctx)
		}
	}
}

// Propose retries a group 0 command until it is applied. A refusal of kind Exists counts as success.
func Propose(ctx context.Context, src cluster.Source, log *slog.Logger, cmd *cluster.Command) error {
	if cmd.RequestID.IsZero() {
		cmd.RequestID = ident.New()
	}
	return Until(ctx, log.With("command", cmd.Op), "cannot reach the cluster's configuration group; retrying", func(ctx context.Context) error {
		if _, err := src.Exec(ctx, cmd); !oerr.Is(err, oerr.Exists) {
			return err
		}
		return nil
	})
}
