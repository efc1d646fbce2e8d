package watch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

// The reasons why a wait for replication ends early, besides ErrInterrupted.
var (
	ErrTimeout = errors.New("timed out")
	ErrPaused  = errors.New("replication is paused")
	ErrBlocked = errors.New("some versions cannot be copied")
)

var errUnconfirmed = errors.New("it is unknown what has arrived, because the node does not confirm that the destination answers")

const (
	firstPoll = 100 * time.Millisecond // short, because a failover holds up writes while it waits
	// refusedLimit is how long only refused keys may remain without becoming fewer. That is usually
	// enough for several retries of each.
	refusedLimit = 2 * time.Minute
)

// Replication waits until a bucket's destination has everything that was written before the wait.
//
// An empty backlog would be the wrong goal, because a busy bucket never has one. The first answer
// therefore fixes a mark in the bucket's history, and each later request asks about that mark.
// Nodes keep no state for a wait, so it survives elections and can continue on another node.
type Replication struct {
	Progress func(ctx context.Context, mark string) (admin.ReplicationProgress, error)
	Display  *Display
	Timeout  time.Duration // 0 is none
}

// Run returns the last progress that it saw, if any. The error is nil only if everything has arrived.
func (w Replication) Run(ctx context.Context) (*admin.ReplicationProgress, error) {
	defer w.Display.clear()
	if w.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, w.Timeout, ErrTimeout)
		defer cancel()
	}
	var last *admin.ReplicationProgress
	var total uint64
	var advanced time.Time // when the wait was last for more than the same refused keys
	mark := ""
	answered := time.Now()
	cause := "no node answered; check objstore admin info"
	for pause := firstPoll; ; pause = min(pause+firstPoll/2, pollInterval) {
		p, err := w.Progress(ctx, mark)
		switch {
		case err == nil:
			if last == nil || !last.Attempted || p.Retrying < last.Retrying {
				advanced = time.Now()
			}
			last = &p
			mark = p.Mark
			answered = time.Now()
			total = max(total, p.Remaining)
			if err := obstacle(&p, time.Since(advanced)); p.Arrived || err != nil {
				return last, err
			}
			cause = "still waiting for " + outstanding(&p) + advice(&p.Backlog)
			w.Display.replication(&p, total)
		case ctx.Err() != nil:
		case !retry.Transient(err) && !oerr.Is(err, oerr.Closed) && !oerr.Is(err, oerr.Canceled): // those two: the node stops
			return last, err
		case time.Since(answered) >= outageLimit:
			return last, fmt.Errorf("no status for %s, so it is unknown what has arrived; check objstore admin info: %w", outageLimit, err)
		default:
			cause = "it is unknown what has arrived; check objstore admin info: " + oerr.Message(err)
			w.Display.outage(time.Since(answered), err)
		}
		if !retry.Pause(ctx, pause) {
			if errors.Is(context.Cause(ctx), ErrTimeout) {
				return last, fmt.Errorf("%w after %s: %s", ErrTimeout, w.Timeout, cause)
			}
			return last, ErrInterrupted
		}
	}
}

// obstacle returns an error if waiting cannot help. Versions that cannot be copied end the wait
// only after all others have arrived, so that the list of failures is then all that is missing.
func obstacle(p *admin.ReplicationProgress, stalled time.Duration) error {
	switch b := &p.Backlog; {
	case (p.Arrived || p.Attempted) && !p.Confirmed:
		return errUnconfirmed
	case p.Arrived:
	case b.PausedBy != "":
		return fmt.Errorf("%w%s", ErrPaused, advice(b))
	case p.Attempted && (p.Retrying == 0 || stalled >= refusedLimit):
		return fmt.Errorf("%w: everything has arrived except for %s\nList the causes and their fixes: objstore admin replication failed %s",
			ErrBlocked, plural.Count(int(p.Blocked+p.Retrying), "key"), b.Bucket)
	}
	return nil
}

// advice returns the lines that follow an error.
func advice(b *admin.Backlog) string {
	next := admin.Finding{Steps: b.Steps}.Advice()
	if next == "" {
		next = "Replication continues. To wait longer: objstore admin replication wait " + b.Bucket
	}
	return "\n" + strings.Join(append(b.Details(), next), "\n")
}

func outstanding(p *admin.ReplicationProgress) string {
	var parts []string
	if walk := p.Backlog.Walk; walk != nil {
		parts = append(parts, fmt.Sprintf("the walk (%s done)", plural.Count(int(walk.Keys), "key")))
	}
	if p.Retrying > 0 {
		parts = append(parts, plural.Count(int(p.Retrying), "failed key"))
	}
	if p.Remaining > 0 {
		parts = append(parts, plural.Count(int(p.Remaining), "change"))
	}
	return cmp.Or(strings.Join(parts, " and "), "the destination")
}

func (d *Display) replication(p *admin.ReplicationProgress, total uint64) {
	text := "waiting for " + outstanding(p)
	if p.Backlog.FailingSeconds > 0 {
		text += "; failing: " + terminal.Line(p.Backlog.LastError)
	}
	d.show(p.Remaining > 0 && p.Backlog.Walk == nil && p.Backlog.FailingSeconds == 0, 1-float64(p.Remaining)/float64(max(total, 1)), text)
}
