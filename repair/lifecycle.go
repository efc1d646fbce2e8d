package repair

import (
	"container/list"
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	// The pause between two surveys of a group's buckets is surveyPause, plus surveyPausePerBucket for each bucket, and at
	// most roundMax.
	surveyPause          = 2 * time.Second
	surveyPausePerBucket = time.Millisecond

	// After each page, the scanner rests for scanShare times as long as the page took, within these limits.
	minPageRest = 5 * time.Millisecond
	maxPageRest = time.Second

	// maxSavedPasses is how many unfinished passes of a group survive a restart. The others start again.
	maxSavedPasses = 64
)

// bucketScanner counts the usage of one metadata group's buckets and applies their lifecycle rules.
//
// The cluster map says which buckets exist, and a periodic survey reads their status. Buckets with work take turns of
// one page each, so a large bucket does not starve the others. An idle group gets queries, but no commands.
type bucketScanner struct {
	w        *Worker
	group    ident.Group
	pageSize int

	buckets    map[ident.ID]*bucketTask
	queue      list.List           // of *bucketTask, each at most once
	saved      map[ident.ID]Cursor // the unfinished passes that are in the CursorStore
	viewIndex  uint64              // of the view that buckets follows
	nextAdopt  time.Time
	nextSurvey time.Time
	expiring   time.Duration // what the current turn spent on commands that expired something
	report     atomic.Pointer[groupReport]
}

// bucketTask is the work on one bucket.
type bucketTask struct {
	name   string
	status metadata.BucketStatus
	stale  bool // status must be read before the next step
	cursor Cursor
	// applied is the ID of the rules with which the last complete pass began.
	applied ident.ID
	// fresh is when that pass ended or, without one, when the scanner first saw rules.
	fresh time.Time
	// unreadable is the ID of rules that this binary cannot read.
	unreadable ident.ID
	retry      backoff
	turn       *list.Element // its place in the queue, or nil
}

// lifecycleRound starts a round for each group that this node leads.
func (w *Worker) lifecycleRound(ctx context.Context) time.Duration {
	w.bucketScanners.update(ctx, w.deps.Leads(), w.newBucketScanner)
	return roundInterval
}

func (w *Worker) newBucketScanner(g ident.Group) *bucketScanner {
	s := &bucketScanner{w: w, group: g, pageSize: metadata.MaxListKeys, buckets: map[ident.ID]*bucketTask{}}
	if json.Unmarshal(w.deps.Cursors.Load(s.name()).State, &s.saved) != nil || s.saved == nil {
		s.saved = map[ident.ID]Cursor{}
	}
	return s
}

func (s *bucketScanner) name() string { return fmt.Sprint("lifecycle/", s.group) }

// round works until no bucket has anything to do.
func (s *bucketScanner) round(ctx context.Context) {
	for ctx.Err() == nil {
		if v := s.w.deps.Source.View(); s.nextAdopt.IsZero() || (v.Index != s.viewIndex && !time.Now().Before(s.nextAdopt)) {
			s.adopt(v)
		}
		if !time.Now().Before(s.nextSurvey) {
			if err := s.survey(ctx); err != nil {
				s.failed(ctx, fmt.Sprint("group ", s.group), err)
				return
			}
		}
		if s.queue.Len() == 0 {
			return
		}
		began := time.Now()
		s.expiring = 0
		s.takeTurn(ctx, s.queue.Front().Value.(*bucketTask))
		// Only the search is paced. Expiry frees space and must keep up with clients, so it counts as rest.
		searching := time.Since(began) - s.expiring
		retry.Pause(ctx, max(pageRest(searching)-s.expiring, minPageRest))
	}
}

func restAfterPage(ctx context.Context, began time.Time) {
	retry.Pause(ctx, pageRest(time.Since(began)))
}

func pageRest(took time.Duration) time.Duration {
	return min(max(scanShare*took, minPageRest), maxPageRest)
}

// adopt makes the set of buckets that of a view. A new bucket goes first, without waiting for a survey.
func (s *bucketScanner) adopt(v *cluster.View) {
	s.viewIndex, s.nextAdopt = v.Index, time.Now().Add(roundInterval/2)
	for id, b := range s.buckets {
		if v.ByID[id] == nil {
			s.dequeue(b)
			delete(s.buckets, id)
		}
	}
	for id := range s.saved {
		if v.ByID[id] == nil {
			s.save(id, Cursor{})
		}
	}
	for id, bucket := range v.ByID {
		if len(bucket.Spans) == 0 || bucket.Spans[0].Group != s.group || bucket.State != cluster.BucketActive || s.buckets[id] != nil {
			continue
		}
		b := &bucketTask{name: bucket.Name, status: metadata.BucketStatus{Bucket: id}, stale: true, cursor: s.saved[id]}
		s.buckets[id], b.turn = b, s.queue.PushFront(b)
	}
}

// survey reads the status of all buckets, and queues those that have work.
func (s *bucketScanner) survey(ctx context.Context) error {
	for after, more := "", len(s.buckets) > 0; more; {
		began := time.Now()
		a, err := s.w.groupQuery(ctx, s.group, &metadata.Query{Op: metadata.QueryBuckets, After: after, Max: s.pageSize})
		if err != nil {
			return err
		}
		for _, status := range a.Buckets {
			if b := s.buckets[status.Bucket]; b != nil {
				s.setStatus(b, status)
			}
		}
		after, more = a.Next, a.Truncated
		if more {
			restAfterPage(ctx, began)
		}
	}
	for _, b := range s.buckets {
		if !s.hasWork(b) {
			s.dequeue(b)
		} else if b.turn == nil {
			b.turn = s.queue.PushBack(b)
		}
	}
	s.publish()
	s.nextSurvey = time.Now().Add(min(surveyPause+time.Duration(len(s.buckets))*surveyPausePerBucket, roundMax))
	return nil
}

// setStatus records a bucket's status. A bucket with new rules goes first.
func (s *bucketScanner) setStatus(b *bucketTask, status metadata.BucketStatus) {
	if status.LifecycleID != b.status.LifecycleID {
		s.dequeue(b)
		b.turn, b.retry = s.queue.PushFront(b), backoff{}
	}
	if status.LifecycleID.IsZero() {
		b.cursor, b.fresh = Cursor{}, time.Time{}
		s.save(status.Bucket, b.cursor)
	} else if b.fresh.IsZero() {
		b.fresh = time.Now()
	}
	status.Settings.Lifecycle, status.Settings.Tags = nil, nil
	b.status, b.stale = status, false
}

func (s *bucketScanner) dequeue(b *bucketTask) {
	if b.turn != nil {
		s.queue.Remove(b.turn)
		b.turn = nil
	}
}

func (s *bucketScanner) hasWork(b *bucketTask) bool {
	return !time.Now().Before(b.retry.at) && (b.stale || !b.status.Usage.Complete || s.passDue(b))
}

func (s *bucketScanner) passDue(b *bucketTask) bool {
	id := b.status.LifecycleID
	if id.IsZero() || id == b.unreadable || s.w.cfg.LifecycleInterval == 0 || s.w.deps.Source.View().Recovering() {
		return false
	}
	return b.cursor.due(s.interval(b))
}

// interval is the pause before a bucket's next pass. New rules do not wait.
func (s *bucketScanner) interval(b *bucketTask) time.Duration {
	if b.applied != b.status.LifecycleID {
		return 0
	}
	return s.w.cfg.LifecycleInterval
}

// takeTurn does one step of a bucket's work, and moves the bucket to the end of the queue or out of it.
func (s *bucketScanner) takeTurn(ctx context.Context, b *bucketTask) {
	err := s.step(ctx, b)
	switch {
	case err == nil:
		b.retry = backoff{}
	case oerr.Is(err, oerr.PreconditionFailed): // the rules have changed
		b.stale = true
	default:
		b.retry.delay = retry.Next(b.retry.delay, backoffMin, backoffMax)
		b.retry.at = time.Now().Add(b.retry.delay)
		s.failed(ctx, "bucket "+b.name, err)
	}
	s.dequeue(b)
	if s.hasWork(b) {
		b.turn = s.queue.PushBack(b)
	}
}

// step counts one page of a bucket's rows and applies its rules to one page, as far as each is needed.
func (s *bucketScanner) step(ctx context.Context, b *bucketTask) error {
	if b.stale {
		if _, err := s.readStatus(ctx, b); err != nil {
			return err
		}
	}
	if !b.status.Usage.Complete {
		if _, err := s.w.bucketCommand(ctx, b.status.Bucket, &metadata.Command{Op: metadata.OpCountUsage}); err != nil {
			return err
		}
		if _, err := s.readStatus(ctx, b); err != nil {
			return err
		}
	}
	if !s.passDue(b) {
		return nil
	}
	rules := s.w.schedules.Get(b.status.LifecycleID)
	if rules == nil {
		stored, err := s.readStatus(ctx, b)
		if err != nil || !s.passDue(b) {
			return err
		}
		rules = s.w.schedules.Load(b.status.LifecycleID, stored, s.w.cfg.LifecycleDay)
	}
	if rules.Err != nil {
		b.unreadable = b.status.LifecycleID
		return fmt.Errorf("nothing expires: %w", rules.Err)
	}
	return s.continuePass(ctx, b, rules.Schedule)
}

// readStatus updates a bucket's status, and returns its stored rules.
func (s *bucketScanner) readStatus(ctx context.Context, b *bucketTask) (rules []byte, err error) {
	a, err := s.w.bucketQuery(ctx, b.status.Bucket, &metadata.Query{Op: metadata.QueryBucket})
	if err != nil {
		return nil, err
	}
	if len(a.Buckets) != 1 {
		return nil, oerr.Errorf("repair.lifecycle", oerr.Internal, "the answer has %d buckets, expected 1", len(a.Buckets))
	}
	s.setStatus(b, a.Buckets[0])
	return a.Buckets[0].Settings.Lifecycle, nil
}

// save stores the cursor of an unfinished pass if there is room, and forgets any other.
func (s *bucketScanner) save(bucket ident.ID, c Cursor) {
	switch _, has := s.saved[bucket]; {
	case len(c.After) == 0 && has:
		delete(s.saved, bucket)
	case len(c.After) > 0 && (has || len(s.saved) < maxSavedPasses):
		s.saved[bucket] = c
	default:
		return
	}
	if state, err := json.Marshal(s.saved); err == nil {
		s.w.deps.Cursors.Save(s.name(), Cursor{State: state})
	}
}

// failed reports an error, unless the bucket was deleted or the scanner is stopping.
func (s *bucketScanner) failed(ctx context.Context, subject string, err error) {
	if ctx.Err() == nil && !oerr.Is(err, oerr.NoSuchBucket) {
		s.w.expiries.errors.Add(1)
		s.w.deps.Event("lifecycle_failed", subject+": "+err.Error())
	}
}
