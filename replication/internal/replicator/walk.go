package replicator

import (
	"context"
	"strings"
	"sync"
	"time"

	"objstore/metadata"
	"objstore/replication/internal/delivery"
)

const (
	// Pages double in size, so that a walk towards a dead target holds few keys.
	firstWalkPage, maxWalkPage = 32, 512
	// walkRest times the duration of a query passes before the next, which limits the CPU that a
	// search for a few changed keys takes.
	walkRest = 3
)

// walk feeds the keys of a metadata.Walk to the queue. It keeps at most three quarters of the
// subscriber's tasks busy, so new changes never wait behind it. Keys finish in any order, and the
// committed position is the key before the oldest unfinished one.
type walk struct {
	metadata.Walk // After is as last committed

	page     *walkPage
	next     int    // index in page.keys
	fed      string // all keys up to this one are done or in pending
	pageSize int
	due      time.Time // of the next query
	listing  bool      // a sweepJob has yet to return the next page

	pending map[string]string   // the value of fed before each unfinished key
	unseen  map[string]struct{} // see attempt.unseen
	done    uint64              // keys since the last checkpoint
	ended   bool                // a checkpoint has reported the end
}

// walkPage is the answer to one query. One listing of the destination serves all its keys.
type walkPage struct {
	keys   []string
	last   string // the last key that was read, if more follow
	more   bool
	base   string // precedes a key in a position; see sweep.go
	listed sync.Once
	absent []bool
}

type walkJob struct {
	page  *walkPage
	index int
}

// absent reports whether the destination is known to have no version of the key.
func (j *walkJob) absent(ctx context.Context, keys keyCopier) bool {
	j.page.listed.Do(func() {
		if absent, err := keys.Absent(ctx, j.page.keys); err == nil { // otherwise each key is compared
			j.page.absent = absent
		}
	})
	return j.page.absent != nil && j.page.absent[j.index]
}

// planWalk adds the walk's next keys. It returns when it can go on by itself, or zero.
func (c *consumer) planWalk(q *delivery.Queue, now time.Time) (time.Time, error) {
	stored := c.state.Walk
	if !stored.Active() {
		c.walk = nil
		return time.Time{}, nil
	}
	if c.walk == nil || c.walk.ID != stored.ID {
		c.walk = &walk{Walk: stored, page: &walkPage{last: stored.After, more: true}, fed: stored.After,
			pageSize: firstWalkPage, pending: map[string]string{}, unseen: map[string]struct{}{}}
	}
	for w := c.walk; len(w.pending) < q.Parallel()*3/4 && !w.exhausted() && !w.listing; {
		if w.next < len(w.page.keys) {
			key := w.page.keys[w.next]
			if _, busy := w.pending[key]; !busy { // or it was emptied after the walk had listed it
				q.Add(key, &walkJob{w.page, w.next})
				w.pending[key], w.fed = w.fed, w.page.base+key
			}
			w.next++
			continue
		}
		w.fed = w.page.last
		if after, sweeping := strings.CutPrefix(w.fed, aboveKeys); sweeping {
			w.listing = true
			q.Add(sweepLane, &sweepJob{c: c, rule: c.state.Rule, after: after})
			break
		}
		if now.Before(w.due) {
			return w.due, nil
		}
		if err := c.readWalkPage(now); err != nil {
			return time.Time{}, err
		}
	}
	return time.Time{}, nil
}

func (c *consumer) readWalkPage(now time.Time) error {
	w := c.walk
	a, err := ask(&c.sub, &metadata.Query{Op: metadata.QueryWalk, After: w.fed, Max: w.pageSize})
	if err != nil {
		return err
	}
	if a.Replication.State.Walk.ID != w.ID {
		return delivery.ErrRestart
	}
	w.page, w.next = &walkPage{keys: a.Replication.Keys, last: a.Next, more: a.Truncated}, 0
	if !a.Truncated && c.sweeps() {
		w.page.last, w.page.more = aboveKeys, true
	}
	w.pageSize = min(2*w.pageSize, maxWalkPage)
	w.due = time.Now().Add(max(walkRest*time.Since(now), time.Millisecond))
	for _, key := range w.page.keys {
		if c.running[key] == nil {
			w.unseen[key] = struct{}{}
		}
	}
	return nil
}

func (w *walk) exhausted() bool { return w.next == len(w.page.keys) && !w.page.more }

// see notes an attempt for a key, and reports whether it was unseen. w may be nil.
func (w *walk) see(key string) (unseen bool) {
	if w != nil {
		_, unseen = w.unseen[key]
		delete(w.unseen, key)
	}
	return unseen
}

func (w *walk) finish(key string) {
	delete(w.pending, key)
	w.done++
}

// checkpoint adds the walk's progress, if any, to p. w may be nil.
func (w *walk) checkpoint(p *metadata.ReplicationProgress) {
	if w == nil || w.ended {
		return
	}
	after := w.fed
	for _, before := range w.pending {
		after = min(after, before)
	}
	w.ended = w.exhausted() && len(w.pending) == 0
	if w.ended || after != w.After || w.done > 0 {
		p.WalkID = w.ID
		p.WalkAfter = after[:min(len(after), metadata.MaxKeyLen)]
		p.WalkKeys = w.done
		p.WalkDone = w.ended
		w.After, w.done = after, 0
	}
}
