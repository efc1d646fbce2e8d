// Package retrylog retries a node's calls to group 0, and warns while they keep failing.
package retrylog

import (
	"context"
	"log/slog"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	attemptTimeout = 10 * time.Second
	attemptPause   = 200 * time.Millisecond
	firstWarning   = 5 * time.Second
)

// Until calls f until it succeeds, fails permanently or ctx ends. It logs warning at growing intervals while it retries.
func Until(ctx context.Context, log *slog.Logger, warning string, f func(context.Context) error) error {
	began, quiet := time.Now(), firstWarning
	for {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := f(attempt)
		cancel()
		if err == nil || !retry.Transient(err) {
			return err
		}
		if took := time.Since(began); took > quiet {
			quiet = 2 * took
			log.Warn(warning, "for", took.Round(time.Second), "error", err)
		}
		if !retry.Pause(ctx, attemptPause) {
			return context.Cause(ctx)
		}
	}
}

// Command retries a group 0 command until it is applied. A refusal of kind Exists counts as success.
func Command(ctx context.Context, src cluster.Source, log *slog.Logger, cmd *cluster.Command) error {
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
