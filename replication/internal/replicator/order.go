package replicator

import (
	"slices"
	"time"

	"objstore/copier"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
)

// The queue keeps deletes and overwrites behind earlier data; see delivery/order.go. This file tells
// it of the data that the log does not show, and keeps an attempt from copying what is held back.

// refusalGrace is how long a refused key holds up later deletes and overwrites. It covers three
// retries, so one bad response does not break the order.
const refusalGrace = 15 * time.Second

// oweRows makes a new queue wait for the copies that an earlier one had begun.
func (c *consumer) oweRows(q *delivery.Queue) error {
	query := metadata.Query{Op: metadata.QueryRetries, Max: metadata.MaxProgressRows}
	for more := c.state.Retries > 0; more; {
		a, err := ask(&c.sub, &query)
		if err != nil {
			return err
		}
		for _, row := range a.Replication.Retries {
			if row.Reason == metadata.RetryCopying {
				q.Owe(row.Key, row.Position, time.Time{})
			} else if row.Reason == metadata.RetryRefused && c.fewRows() {
				q.Owe(row.Key, row.Position, time.UnixMilli(row.Since).Add(refusalGrace))
			}
		}
		query.After, more = a.Next, a.Truncated
	}
	return nil
}

// fewRows is false once refusals are so common that a grace for each would stall the bucket.
func (c *consumer) fewRows() bool { return c.rows() < uint64(c.queue.Parallel()) }

// oweFailure decides whether later changes still wait for a key that has got this row.
func (a *attempt) oweFailure(row *metadata.Retry) {
	q := a.c.queue
	addsData := slices.ContainsFunc(a.task.Changes, func(c metadata.Change) bool { return c.Kind.AddsVersion() && !c.DeleteMarker })
	// A key gets one grace, however often it is written.
	awaited := q.Owes(row.Key) || (addsData && a.c.row(row.Key).Reason != metadata.RetryRefused)
	if awaited && row.Reason == metadata.RetryRefused && a.c.fewRows() {
		q.Owe(row.Key, row.Position, time.Now().Add(refusalGrace))
	} else {
		q.Settle(row.Key)
	}
}

// findHorizon keeps the request from the versions whose changes are held back or have not been read.
func (a *attempt) findHorizon() error {
	if len(a.task.Jobs) == 0 && a.retried == nil {
		a.request.BeforeSeq = a.task.Changes[len(a.task.Changes)-1].SpanSeq + 1
		return nil
	}
	// The answer leaves out the changes that the log has dropped, which a walk must copy.
	next, err := a.c.sub.Ask(&metadata.Query{Op: metadata.QueryChanges, Position: a.task.Through, Max: 1})
	switch {
	case err != nil:
	case len(next.Changes) == 0:
		a.request.BeforeSeq = next.Logs[0].Span.Seq + 1
	case next.Changes[0].Kind.AddsVersion():
		a.request.BeforeSeq = next.Changes[0].Seq
	default:
		a.request.BeforeSeq = next.Changes[0].SpanSeq + 1
	}
	return err
}

// overwrites reports whether the source's own history shows that a new key is none. That saves the
// requests with which the copier would find out.
func (a *attempt) overwrites() bool {
	if !a.request.OnlyNew || len(a.request.History) < 2 {
		return false
	}
	id := a.task.Changes[0].Version.String()
	return slices.ContainsFunc(a.request.History[1:], func(v copier.Version) bool { return v.ID == id })
}
