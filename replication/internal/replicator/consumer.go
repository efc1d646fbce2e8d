package replicator

import (
	"sync/atomic"
	"time"

	"objstore/metadata"
	"objstore/replication/internal/delivery"
)

// consumer replicates one bucket.
//
// Four things say that a key needs a look: the log, a walk, a retry row and a recheck. All go
// through one delivery.Queue, the last three as jobs. A key is therefore never copied twice at
// once, and one attempt serves every reason that has collected for it.
//
// Invariant: the cursor and the walk pass a key only if it was copied, or if a retry row for it is
// committed no later.
type consumer struct {
	service *Service
	sub     delivery.Subscription
	dest    *destination
	copier  keyCopier
	queue   *delivery.Queue            // from the first Plan on
	state   *metadata.ReplicationState // its stored fields, as last read

	running  map[string]*attempt
	walk     *walk // nil if there is none
	retries  retryPass
	rechecks []recheckJob // by due time
	suspects int          // how many more keys get a recheck because of an earlier leader
	progress progress
	kept     map[string]removals
	seen     string // the destination's identity, if an attempt has reported it since the last checkpoint
	// staleUploads says that an earlier leader may have left multipart uploads at the destination.
	staleUploads atomic.Bool
}

func newConsumer(s *Service, sub delivery.Subscription, state *metadata.ReplicationState, dest *destination, keys keyCopier) *consumer {
	c := &consumer{service: s, sub: sub, dest: dest, copier: keys, state: state, running: map[string]*attempt{},
		kept:     map[string]removals{},
		retries:  retryPass{queued: map[string]int{}},
		progress: progress{revision: state.Revision, cursor: sub.Subscriber.Cursor, rows: map[string]rowUpdate{}}}
	if sub.Interrupted {
		c.suspects = maxRechecks
		c.staleUploads.Store(true)
	}
	return c
}

// Wants implements delivery.Consumer.
func (c *consumer) Wants(change *metadata.Change) bool {
	switch filter, selected := c.state.Rule.Match(change.Key); {
	case !selected || change.Kind == metadata.ChangeExpired:
		return false
	case change.Kind == metadata.ChangeDelete:
		return filter.DeleteMarkers && c.mayRollBack(change)
	default:
		return filter.DeleteMarkers || !change.DeleteMarker
	}
}

// Plan implements delivery.Consumer.
func (c *consumer) Plan(q *delivery.Queue, changed bool) (time.Time, error) {
	if c.progress.settle() || changed {
		if err := c.refresh(); err != nil {
			return time.Time{}, err
		}
	}
	if c.queue == nil {
		c.queue = q
		if err := c.oweRows(q); err != nil {
			return time.Time{}, err
		}
	}
	now := time.Now()
	for _, a := range c.running {
		if a.long.Load() {
			a.release(q)
		}
	}
	walkDue, err := c.planWalk(q, now)
	if err != nil {
		return time.Time{}, err
	}
	retryDue, err := c.planRetries(q, now)
	return delivery.Earliest(walkDue, retryDue, c.planRechecks(q, now)), err
}

// refresh reads the state, and ends the consumer if somebody else has changed it.
func (c *consumer) refresh() error {
	state, err := readState(&c.sub)
	if err != nil {
		return err
	}
	// While a commit is in flight, the new revision may be its own. Its fence then decides.
	foreign := c.progress.inFlight == nil && state.Revision != c.progress.revision
	if foreign || state.Stopped(c.service.deps.Source.View().RecoveryTime()) {
		return delivery.ErrRestart
	}
	if c.progress.inFlight == nil {
		c.state = state
	}
	return nil
}

// Close implements delivery.Consumer.
func (c *consumer) Close() {
	c.copier.Close()
	c.service.release(c.dest)
}
