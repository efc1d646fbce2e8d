package delivery

import (
	"context"
	"math"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/base/fair"
	"objstore/metadata"
)

const (
	// A window holds minWindow changes without asking the node's pool, so that no subscriber starves.
	minWindow, maxWindow = 8, 1024
	pageSize             = 128
	// maxReadAhead is how far replication reads past its committed cursor. It tells a new leader
	// which changes its predecessor cannot have tried.
	maxReadAhead = 32 << 10

	commitInterval = time.Second
	linger         = time.Minute            // an idle consumer keeps its connections for this long
	probeHold      = 250 * time.Millisecond // see Scanner
)

// readLimit returns the last position that may be read before the stored cursor moves.
func readLimit(s *metadata.Subscriber) uint64 {
	if s.Kind == metadata.SubscriberReplication {
		return s.Cursor + maxReadAhead
	}
	return math.MaxUint64
}

// run is the life of one consumer. Its loop owns the queue. Attempts and commits run in goroutines
// and report back, so that neither a slow target nor a slow sync delays the next change.
type run struct {
	term     context.Context // of commits, which outlast the attempts
	feed     *feed
	scanner  *Scanner
	sub      Subscription
	consumer Consumer
	queue    *Queue
	caller   string        // in the node's pools
	window   fair.Lease    // for the changes beyond minWindow
	view     *cluster.View // in which the grant was checked

	end, limit uint64 // the log's end and the readLimit, as last read
	tried      uint64 // feed.tried at the start
	active     time.Time
	nextCommit time.Time
	committing bool
	probing    int // running attempts that have a probe slot
	queued     [slotKinds]bool
	spare      grant // just granted, and returned unless the next dispatch uses it

	goroutines sync.WaitGroup
	granted    chan grant
	finished   chan finishedTask
	committed  chan error
}

type finishedTask struct {
	task    *Task
	attempt Attempt
	slot    fair.Lease // only of a probe
}

func newRun(f *feed, sub Subscription, consumer Consumer, view *cluster.View) *run {
	s := f.group.scanner
	parallel := s.cfg.Slots / subscriberShare
	return &run{feed: f, scanner: s, sub: sub, consumer: consumer, queue: newQueue(&sub.Subscriber, parallel),
		caller: fair.Name(sub.Target.Name, sub.Subscriber.Author), view: view, tried: f.tried, limit: readLimit(&sub.Subscriber),
		granted: make(chan grant, slotKinds), finished: make(chan finishedTask, parallel), committed: make(chan error, 1)}
}

// loop returns the reason why it has ended, which is never nil.
func (r *run) loop(term context.Context) error {
	ctx, cancel := context.WithCancel(term)
	defer r.close()
	defer cancel()
	r.term = term
	timer := time.NewTimer(linger)
	defer timer.Stop()
	for changed := true; ctx.Err() == nil; {
		due, err := r.step(ctx, changed)
		if err != nil {
			return err
		}
		timer.Reset(time.Until(due))
		changed = false
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-r.feed.wake:
			changed = true
		case r.spare = <-r.granted:
			r.queued[r.spare.kind] = false
		case done := <-r.finished:
			r.finish(ctx, done)
		case err := <-r.committed:
			if err != nil {
				return err
			}
			r.committing, changed = false, true
		}
	}
	return ctx.Err()
}

// close waits for the cancelled attempts. It commits what is done, so that new rules do not cause
// repeats.
func (r *run) close() {
	r.goroutines.Wait()
	r.releaseSlots()
	r.window.Release()
	r.feed.interrupted = len(r.queue.lanes) > 0
	if r.term.Err() != nil || (r.committing && (len(r.committed) == 0 || <-r.committed != nil)) {
		return
	}
	if commit := r.consumer.Checkpoint(r.queue); commit != nil {
		_ = commit(r.term) // the next run repeats whatever is not committed
	}
}

// step does all that can be done now, and returns when the next step is due at the latest.
func (r *run) step(ctx context.Context, changed bool) (due time.Time, err error) {
	if changed = changed || r.canRead(); changed {
		if err := r.read(); err != nil {
			return due, err
		}
	}
	r.window.Shrink(int64(max(0, r.queue.changes-minWindow)))
	// Grants and rules are checked after reading, so a change never meets older ones than its own.
	if err := r.checkView(ctx); err != nil {
		return due, err
	}
	if due, err = r.consumer.Plan(r.queue, changed); err != nil {
		return due, err
	}
	if r.queue.progressed { // a long copy ends an outage before it finishes
		r.queue.progressed = false
		r.feed.record(Outcome{})
	}
	now := time.Now()
	r.queue.admit(now)
	due = Earliest(due, r.dispatch(ctx, now), r.commit(now))
	switch {
	case r.canRead():
		due = now
	case len(r.queue.lanes) > 0 || r.committing:
		due = Earliest(due, now.Add(commitInterval))
	}
	if !due.IsZero() {
		r.active = now
	} else if due = r.active.Add(linger); !now.Before(due) {
		return due, ErrIdle
	}
	return due, nil
}

// Earliest returns the earliest of the times that are not zero, or zero.
func Earliest(times ...time.Time) (first time.Time) {
	for _, t := range times {
		if !t.IsZero() && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	return first
}

func (r *run) checkView(ctx context.Context) error {
	view := r.scanner.cfg.View()
	if view == r.view && time.Since(r.feed.checked) < checkInterval {
		return nil
	}
	r.view = view
	target, err := r.feed.permittedTarget(ctx, &r.sub.Subscriber)
	if err == nil && !SameSettings(r.sub.Target, target) {
		return ErrRestart
	}
	return err
}

func (r *run) canRead() bool { return r.queue.read < r.end && r.reserve() > 0 }

// reserve makes room in the window, and returns for how many changes. It is 0 while enough keys wait.
func (r *run) reserve() int {
	q := r.queue
	if len(q.ready) >= q.parallel {
		return 0
	}
	n := int(min(uint64(min(pageSize, maxWindow-q.changes)), r.limit-q.read))
	for n > 0 && !r.grow(int64(q.changes+n-minWindow)) {
		n /= 2
	}
	return n
}

func (r *run) grow(to int64) (ok bool) {
	switch held := r.window.Size(); {
	case to <= held:
		return true
	case held > 0:
		return r.window.TryGrow(to)
	}
	r.window, ok = r.scanner.windows.TryAcquire(r.caller, to)
	return ok
}

// read checks the subscriber, and adds the next changes to the queue as far as there is room.
func (r *run) read() error {
	q, room := r.queue, r.reserve()
	a, err := r.sub.Ask(&metadata.Query{Op: metadata.QueryChanges, Position: q.read, Max: max(room, 1)})
	if err != nil {
		return err
	}
	stored := r.feed.id.in(&a.Logs[0])
	if stored == nil || stored.Revision != r.sub.Subscriber.Revision {
		return ErrRestart
	}
	r.end, r.limit = a.Logs[0].End, readLimit(stored)
	q.skipTo(stored.Cursor)
	for i := range min(room, len(a.Changes)) {
		if c := &a.Changes[i]; c.Position > q.read {
			q.read = c.Position
			if r.consumer.Wants(c) {
				q.push(c)
			}
		}
	}
	return nil
}

// dispatch starts tasks, and returns when a backoff ends, or zero.
func (r *run) dispatch(ctx context.Context, now time.Time) time.Time {
	defer r.spare.slot.Release()
	for ctx.Err() == nil {
		var slot fair.Lease
		var isProbe bool
		task, due := r.queue.next(now, func(probe bool) bool {
			slot, isProbe = r.takeSlot(ctx, probe), probe
			return slot.Size() > 0
		})
		if task == nil {
			return due
		}
		r.start(ctx, task, slot, isProbe)
	}
	return time.Time{}
}

func (r *run) start(ctx context.Context, task *Task, slot fair.Lease, probe bool) {
	if n := len(task.Changes); n > 0 {
		task.Tried = task.Tried || task.Changes[0].Position <= r.tried
		r.feed.tried = max(r.feed.tried, task.Changes[n-1].Position)
	}
	if probe {
		r.probing++
	}
	attempt := r.consumer.Start(task)
	r.goroutines.Go(func() {
		attempt.Run(ctx)
		if !probe {
			slot.Release()
		}
		r.finished <- finishedTask{task, attempt, slot}
	})
}

func (r *run) finish(ctx context.Context, done finishedTask) {
	if ctx.Err() != nil { // the attempt was cancelled, which says nothing about the target
		done.slot.Release()
		return
	}
	if done.slot.Size() > 0 {
		r.probing--
	}
	o := done.attempt.Finish()
	if o.ShutOut {
		r.tried, r.feed.tried = r.end, r.end
	}
	if o.Overwrites {
		r.queue.postpone(done.task)
	} else {
		r.queue.finish(done.task, o, time.Now())
		r.feed.record(o)
	}
	if o.Unavailable && done.slot.Size() > 0 {
		time.AfterFunc(probeHold, done.slot.Release)
	} else {
		done.slot.Release()
	}
}

// commit starts a commit if one is due. It returns when the next may start, if that is later.
func (r *run) commit(now time.Time) time.Time {
	if now.Before(r.nextCommit) {
		return r.nextCommit
	}
	if r.committing {
		return time.Time{}
	}
	if commit := r.consumer.Checkpoint(r.queue); commit != nil {
		r.committing, r.nextCommit = true, now.Add(commitInterval)
		r.goroutines.Go(func() { r.committed <- commit(r.term) })
	}
	return time.Time{}
}
