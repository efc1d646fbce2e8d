package replicator

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"objstore/copier"
	"objstore/internal/base/stack"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
)

const (
	// longCopy is the age from which a copy that is still sending no longer holds the cursor.
	longCopy = 5 * time.Second
	// maxIsolated is how often a key may find the destination unavailable while it answers other
	// requests. The key then counts as refused.
	maxIsolated = 8
)

// attempt brings one key up to date at the destination.
type attempt struct {
	c        *consumer
	task     *delivery.Task
	request  copier.Request
	position uint64    // of the oldest change that the task stands for
	walked   *walkJob  // or nil
	retried  *retryJob // or nil
	unseen   bool      // no other attempt has had the key since the walk listed it
	// editsFrom, unless 0, is the position from which changes of tags and locks may be owed although
	// the task does not have them.
	editsFrom uint64
	// released is the retry row that stands for changes which the cursor has passed during this
	// attempt, or nil.
	released *metadata.Retry

	// Run sets these.
	began  time.Time
	seen   string // the destination's identity, if it has answered
	long   atomic.Bool
	result copier.Result
	err    error
}

// Start implements delivery.Consumer.
func (c *consumer) Start(t *delivery.Task) delivery.Attempt {
	if t.Key == sweepLane {
		return t.Jobs[0].(*sweepJob)
	}
	filter, _ := c.state.Rule.Match(t.Key)
	a := &attempt{c: c, task: t, request: copier.Request{Key: t.Key, Markers: filter.DeleteMarkers}, position: math.MaxUint64}
	r := &a.request
	r.OnlyNew, r.Partial = t.Behind, t.Partial
	r.Unlocks = map[string]copier.Locks{}
	a.addRemovals()
	for i := range t.Changes {
		change := &t.Changes[i]
		switch a.position = min(a.position, change.Position); {
		case change.Kind.AddsVersion(), change.Kind == metadata.ChangeDelete:
		case change.Origin.Replica, change.Position < c.state.RestoredBefore: // the other store may be newer
			r.Relayed = append(r.Relayed, change.Version.String())
		default:
			r.Changed = append(r.Changed, change.Version.String())
		}
	}
	for _, job := range t.Jobs {
		switch job := job.(type) {
		case *walkJob:
			a.walked, a.position = job, min(a.position, c.walk.First)
		case *retryJob:
			a.retried, a.position = job, min(a.position, job.position)
		case recheckJob:
			r.Changed, a.position = append(r.Changed, job.changed...), min(a.position, job.position)
			for id, locks := range job.unlocks {
				r.Unlocks[id] |= locks
			}
		}
	}
	if a.retried == nil {
		if a.retried = c.listedConflict(t.Key); a.retried != nil {
			a.position = min(a.position, a.retried.position)
		}
	}
	r.Changed, r.Relayed = distinct(r.Changed), distinct(r.Relayed)
	if r.Full = a.walked != nil || a.retried != nil; r.Full {
		a.editsFrom = max(a.position, c.state.RestoredBefore)
		r.Resync = a.position == 0
		r.Listed = r.Removed == nil && (r.Resync || a.retried == nil)
	}
	r.ConflictSince = time.Now().Add(time.Hour)
	if a.retried != nil && a.retried.conflictSince != 0 {
		r.ConflictSince = time.UnixMilli(a.retried.conflictSince)
	}
	r.Recovered = time.UnixMilli(c.state.Recovery)
	if a.position < c.state.ResolvedBefore {
		r.SenderWins = time.UnixMilli(c.state.ResolvedAt)
	}
	r.Restored = a.position < c.state.RestoredBefore
	r.Fresh = !t.Tried && !r.Restored && !r.Full && len(t.Jobs) == 0 && t.Changes[0].Kind.AddsVersion()
	a.unseen = c.walk.see(t.Key) && !t.Tried && a.walked != nil && len(t.Jobs) == 1
	c.running[t.Key] = a
	return a
}

func distinct(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}

type attemptKey struct{}

// noteSending records that the attempt of a context is sending data. A copy that is merely stalled
// never becomes long: the cursor waits for an unavailable destination.
func noteSending(ctx context.Context) {
	if a, ok := ctx.Value(attemptKey{}).(*attempt); ok && time.Since(a.began) >= longCopy {
		a.long.Store(true)
	}
}

// Run implements delivery.Attempt.
func (a *attempt) Run(ctx context.Context) {
	stack.Grow()
	c := a.c
	stream, err := c.dest.streams.Acquire(ctx, c.sub.Subscriber.Author, 1)
	a.err = err
	if err != nil {
		return
	}
	defer stream.Release()
	a.began = time.Now()
	if a.seen, a.err = c.copier.Identity(ctx); a.err != nil {
		return
	}
	if a.unseen {
		a.request.Fresh = a.walked.absent(ctx, c.copier)
	}
	if a.err = a.completeRequest(); a.err != nil {
		return
	}
	if a.overwrites() {
		a.err = copier.ErrOverwrites
		return
	}
	a.result, a.err = c.copier.Sync(context.WithValue(ctx, attemptKey{}, a), a.request)
	if a.err == nil && c.staleUploads.Swap(false) {
		_ = c.copier.AbortStaleUploads(ctx) // they only take space, and the next leader tries again
	}
}

// release replaces the key's pending changes by a retry row, and by a job that follows this attempt.
// Otherwise one huge object would make the log overflow.
func (a *attempt) release(q *delivery.Queue) {
	c, key := a.c, a.task.Key
	if !a.hasRow() && !c.hasRoomForRow() {
		return
	}
	changes := q.Release(key, removes)
	if len(changes) == 0 || a.released != nil {
		return
	}
	row := &metadata.Retry{Key: key, Reason: metadata.RetryCopying, Position: changes[0].Position, Since: changes[0].Time}
	c.progress.put(*row, a.hasRow())
	a.released = row
	c.retries.add(q, row)
}

// hasRow reports whether the key is known to have a retry row, or to get one with the next commit.
func (a *attempt) hasRow() bool { return a.retried != nil || a.released != nil }

// Finish implements delivery.Attempt.
func (a *attempt) Finish() delivery.Outcome {
	c, t := a.c, a.task
	delete(c.running, t.Key)
	if errors.Is(a.err, copier.ErrOverwrites) {
		return delivery.Outcome{Overwrites: true}
	}
	c.noteIdentity(a.seen, a.err)
	o := a.record()
	o.Reached, o.ShutOut = a.seen != "", o.Unavailable && copier.Denied(a.err)
	o.Delivered, o.Bytes = uint64(a.result.Versions+a.result.Markers), uint64(a.result.Bytes)
	if a.retried != nil && a.err != nil && !o.Unavailable && !c.queue.Owes(t.Key) {
		c.retries.cost += time.Since(a.began)
	}
	if o.Done {
		c.retries.finish(t)
		if a.walked != nil {
			c.walk.finish(t.Key)
		}
	}
	return o
}

// record adds the result to the progress.
func (a *attempt) record() delivery.Outcome {
	c, t := a.c, a.task
	if len(a.result.Skipped) > 0 {
		if err := c.progress.skip(t.Key, a.result.Skipped); err != nil {
			return delivery.Outcome{Err: err}
		}
	}
	err := a.err
	if !errors.Is(err, copier.ErrSource) {
		err = c.dest.Explain(err)
	}
	switch {
	case err == nil:
		if a.retried != nil {
			c.progress.resolve(t.Key, a.released)
			c.queue.Settle(t.Key)
		}
		if a.released != nil {
			c.queue.Owe(t.Key, a.released.Position, time.Time{})
		}
		a.forgetRemovals()
		c.scheduleRecheck(a)
		return delivery.Outcome{Done: true}
	case errors.Is(err, copier.ErrUnavailable) && t.Isolated < maxIsolated:
		// A retry row comes up again in the next pass, and a recheck is only a precaution.
		done := len(t.Changes) == 0 && a.walked == nil && !c.queue.Owes(t.Key)
		return delivery.Outcome{Done: done, Err: err, Unavailable: true, Answered: a.result.Answered}
	case !a.hasRow() && !c.hasRoomForRow():
		return delivery.Outcome{Unavailable: true, Err: fmt.Errorf("too many keys have failed, so replication waits: %w", err)}
	}
	row := metadata.Retry{Key: t.Key, Reason: metadata.RetryRefused, Position: a.position, Attempts: 1, Error: delivery.ErrorText(err)}
	row.FirstSeq, row.LastSeq = a.owedVersions()
	if errors.Is(err, copier.ErrConflict) {
		row.Reason = metadata.RetryConflict
	}
	if a.retried != nil {
		row.Attempts += a.retried.attempts
	}
	a.oweFailure(&row)
	a.keepRemovals()
	c.progress.put(row, a.hasRow())
	return delivery.Outcome{Done: true, Err: err}
}

// owedVersions returns the bounds of a failed attempt's retry row, so that the key's other versions
// count as copied. Zero is no bound.
func (a *attempt) owedVersions() (first, last uint64) {
	if a.released != nil || len(a.result.Owed) == 0 { // released changes may be newer than the attempt
		return 0, 0
	}
	first = math.MaxUint64
	for _, text := range a.result.Owed {
		id, err := metadata.ParseVersionID(text)
		if err != nil || id.Null {
			return 0, 0
		}
		first, last = min(first, id.Seq), max(last, id.Seq)
	}
	if a.result.OwesNewer {
		last = 0
	}
	return first, last
}
