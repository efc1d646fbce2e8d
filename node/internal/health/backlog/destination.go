package backlog

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	checkInterval   = time.Minute // of one bucket whose destination answers
	checksPerSample = 5           // of one target
)

// askDestination fails unless a rule's destination answers. If that is another bucket than the one
// that got the copies, it starts a walk, and reports that.
func (s *Service) askDestination(ctx context.Context, log *bucketLog, state *metadata.ReplicationState) (replaced bool, err error) {
	cmd := log.Command(metadata.OpControlReplication, metadata.LogCommand{})
	if cmd.Replication, err = s.deps.Verify(ctx, state); cmd.Replication == nil {
		return false, err
	}
	_, _ = s.deps.Router.GroupCommand(ctx, log.group, cmd) // the next wait or check tries again
	return state.Replaced(cmd.Replication.Destination), err
}

// destinationChecks notices the loss of a destination to which nothing is being sent.
//
// Delivery learns of a loss only from a failed copy, so an idle bucket would stay current for ever.
// Each leader therefore asks its buckets' destinations in turn. With 10,000 buckets on 24 nodes, the
// second site gets 24 questions a second, and a round takes seven minutes. A lost site or key shows
// sooner: once two buckets in a row have failed for such a cause, it counts for all of the target's.
//
// Invariant: a node asks a target one question at a time, and at most checksPerSample in each
// sampleInterval. A target that hangs delays no other.
type destinationChecks struct {
	running sync.WaitGroup
	mu      struct {
		sync.Mutex
		targets map[string]*checkedTarget
	}
}

type checkedTarget struct {
	buckets map[ident.ID]*checkedBucket
	busy    bool
	suspect *checkedBucket // the first of the present run of failures that suggest a lost target, or nil
	failure checkFailure   // of all its buckets
}

type checkedBucket struct {
	id      ident.ID
	checked time.Time // or first seen
	failure checkFailure
}

// checkFailure is a run of failed checks. It is zero if the last one has succeeded.
type checkFailure struct {
	text        string
	since, last time.Time
}

func (f *checkFailure) add(err error) {
	f.text = oerr.Message(err)
	f.last = time.Now()
	if f.since.IsZero() {
		f.since = f.last
	}
}

// checksDestination reports whether a backlog has a destination that should answer.
func checksDestination(b *admin.Backlog) bool {
	return b.Kind == admin.BacklogReplication && b.PausedBy == "" && !b.TargetMissing
}

// start begins the checks that are due among these buckets, by target, and forgets all others.
func (c *destinationChecks) start(ctx context.Context, buckets map[string][]ident.ID, ask func(context.Context, ident.ID) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.mu.targets
	c.mu.targets = map[string]*checkedTarget{}
	for name, ids := range buckets {
		t := old[name]
		if t == nil {
			t = new(checkedTarget)
		}
		c.mu.targets[name] = t
		t.keep(ids)
		if due := t.due(); len(due) > 0 && !t.busy {
			t.busy = true
			c.running.Go(func() { c.check(ctx, t, due, ask) })
		}
	}
}

func (t *checkedTarget) keep(ids []ident.ID) {
	old := t.buckets
	t.buckets = make(map[ident.ID]*checkedBucket, len(ids))
	for _, id := range ids {
		b := old[id]
		if b == nil {
			b = &checkedBucket{id: id, checked: time.Now()}
		}
		t.buckets[id] = b
	}
}

// due returns the buckets to check next. A failure is checked again at once, so that it ends with its cause.
func (t *checkedTarget) due() []*checkedBucket {
	due := slices.DeleteFunc(slices.Collect(maps.Values(t.buckets)), func(b *checkedBucket) bool {
		return t.suspect == nil && b.failure.text == "" && time.Since(b.checked) < checkInterval
	})
	slices.SortFunc(due, func(a, b *checkedBucket) int { return a.checked.Compare(b.checked) })
	// One that has failed need not wait for a whole round.
	if i := slices.IndexFunc(due, func(b *checkedBucket) bool { return b.failure.text != "" }); i >= checksPerSample {
		due[checksPerSample-1] = due[i]
	}
	return due[:min(len(due), checksPerSample)]
}

func (c *destinationChecks) check(ctx context.Context, t *checkedTarget, due []*checkedBucket, ask func(context.Context, ident.ID) error) {
	for _, b := range due {
		err := ask(ctx, b.id)
		c.mu.Lock()
		t.record(b, err)
		c.mu.Unlock()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t.busy = false
}

func (t *checkedTarget) record(b *checkedBucket, err error) {
	b.checked = time.Now()
	switch {
	case errors.Is(err, errNotAsked):
	case oerr.Is(err, oerr.Unavailable) && t.suspect != nil && t.suspect != b:
		t.failure.add(err)
	case oerr.Is(err, oerr.Unavailable):
		t.suspect = b
		b.failure.add(err)
	case err != nil:
		t.suspect, t.failure = nil, checkFailure{}
		b.failure.add(err)
	default:
		t.suspect, t.failure = nil, checkFailure{}
		b.failure = checkFailure{}
	}
}

// failure returns what the checks have against a bucket's destination, which may be zero.
func (c *destinationChecks) failure(target string, bucket ident.ID) checkFailure {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch t := c.mu.targets[target]; {
	case t == nil || t.buckets[bucket] == nil:
		return checkFailure{}
	case t.buckets[bucket].failure.text != "":
		return t.buckets[bucket].failure
	default:
		return t.failure
	}
}

var errNotAsked = errors.New("the bucket's rule could not be read")

// checkDestination is one check. This cluster's own failures say nothing about the destination.
func (s *Service) checkDestination(ctx context.Context, bucket ident.ID) error {
	v := s.deps.Source.View()
	if v.ByID[bucket] == nil {
		return errNotAsked
	}
	log, err := locate(v, v.ByID[bucket].Name)
	if err != nil {
		return errNotAsked
	}
	state, err := s.readState(ctx, log)
	if err != nil || state == nil {
		return errNotAsked
	}
	_, err = s.askDestination(ctx, log, state)
	return err
}

// readState returns nil for a bucket without a rule.
func (s *Service) readState(ctx context.Context, log *bucketLog) (*metadata.ReplicationState, error) {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	a, err := s.deps.Router.GroupQuery(ctx, log.group, log.Query(metadata.QueryReplication))
	if err != nil || a.Replication == nil {
		return nil, err
	}
	return &a.Replication.State, nil
}
