package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"objstore/internal/base/cadence"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
)

// ReplicaChanger changes the membership of a group at its leader, wherever that is. All calls end by ctx's deadline and
// may be repeated.
type ReplicaChanger interface {
	// Status returns the group's status at its leader, with Progress and Silent.
	Status(ctx context.Context, g ident.Group) (host.GroupStatus, error)
	// Held returns the status of the replica of the group that a node has, as that node sees it.
	Held(ctx context.Context, n ident.Node, g ident.Group) (host.GroupStatus, error)
	// AddLearner makes an empty replica on its node and adds it to the group. The node first destroys a replica of the
	// group with an older generation on the same drive: that one has left the group or never joined it. If the node has
	// had this ID and lost it, the error is oerr.DriveFenced.
	AddLearner(ctx context.Context, g ident.Group, m host.Member) error
	// Promote makes a learner that has caught up a voter.
	Promote(ctx context.Context, g ident.Group, replica uint64) error
	// Demote makes a voter a learner. If it leads, leadership moves away first.
	Demote(ctx context.Context, g ident.Group, replica uint64) error
	// Remove takes a replica out of the group; if it leads, leadership moves away first.
	Remove(ctx context.Context, g ident.Group, replica uint64) error
}

// SpanLister reads, linearizably, which spans a metadata group has (metadata.QuerySpans).
type SpanLister interface {
	Spans(ctx context.Context, g ident.Group) ([]metadata.Span, error)
}

// Limits of one pass of the controller, and its pace (start).
const (
	controllerInterval = time.Second
	controllerStep     = 5 * time.Second  // for each call that leaves the process
	halfDoneGrace      = 10 * time.Second // longer than a gateway's own calls take: it may still be at it
	spanCheckInterval  = time.Minute      // one group at a time
	blindCheckInterval = 5 * time.Second  // one node at a time
	maxBucketsPass     = 16
	maxBurst           = 64 // passes without a pause, while groups are changing
	maxGroupsPass      = 8
	refusedFor         = time.Minute      // that a drive which could not get a replica comes after all others
	refusedLoad        = 1 << 20          // replicas that it is taken to have meanwhile
	vacatedFor         = 10 * time.Minute // that the drive of a retired replica comes before all others
	maxRefused         = 4096             // of them remembered
	maxDroppedSpans    = 4096             // remembered, so that each is dropped once for each leadership
)

// ControllerConfig says what the controller works with.
type ControllerConfig struct {
	BucketDeps
	Replicas ReplicaChanger
	Lister   SpanLister
	// Leading reports whether this node leads group 0. It does not block.
	Leading func() bool
	// Alive reports whether a node seems to be there, so that no replica is planned on one that is not. It does not block. nil: all are.
	Alive func(ident.Node) bool
	// Now is a monotonic clock; nil is time.Now.
	Now func() time.Time
	// Interval between passes; 0 is one second.
	Interval time.Duration
	// OnEvent hears of everything the controller did or failed to do. It must not block. Optional.
	OnEvent func(Event)
	// PGCount and GroupCount for formation; 0 is the default.
	PGCount, GroupCount int
}

// Validate returns every problem at once.
func (c ControllerConfig) Validate() error {
	var errs []error
	if c.Source == nil {
		errs = append(errs, errors.New("no source"))
	}
	if c.Spans == nil {
		errs = append(errs, errors.New("no span commander"))
	}
	if c.Replicas == nil {
		errs = append(errs, errors.New("no replica changer"))
	}
	if c.Lister == nil {
		errs = append(errs, errors.New("no span lister"))
	}
	if c.Leading == nil {
		errs = append(errs, errors.New("no Leading"))
	}
	if c.Interval < 0 || c.PGCount < 0 || c.GroupCount < 0 {
		errs = append(errs, fmt.Errorf("interval %s, %d placement groups and %d groups: none may be negative", c.Interval, c.PGCount, c.GroupCount))
	}
	if len(errs) > 0 {
		return oerr.E("cluster.controller", oerr.InvalidArgument, errors.Join(errs...))
	}
	return nil
}

// Event is one duty done (Err nil) or failed; a failed one is tried again at a later pass.
type Event struct {
	Duty   string // "form", "bucket", "replica", "span", "epoch"
	Detail string
	Err    error
}

// Controller does the duties of the group-0 leader: it forms the cluster, finishes half-done buckets, has spans refuse what
// was placed before a drive was replaced, and replaces replicas, one step for a group at a time. Every node runs one; it works only while its node leads group 0. All that
// it decides on is read anew after leadership changed, and all that it does may be done twice, so two that believe to
// lead do no harm.
type Controller struct {
	cfg       ControllerConfig
	halfDone  map[ident.ID]sighting
	dropped   map[ident.ID]bool
	raised    map[spanID]uint64 // minimum map epochs that spans are known to have
	lastRaise ident.Group       // the last one whose spans were looked at for that
	next      ident.Group       // where the next pass goes on over the groups
	nextSpan  ident.Group
	spanAt    time.Time
	refused   map[refusal]time.Time
	vacated   map[refusal]time.Time // drives on which a retired replica was last seen
	blindAt   time.Time             // when a node was last asked whether it follows group 0
	lastAdd   ident.Node            // that was last offered a replica of group 0
	hurry     bool                  // the next pass should follow at once
	lastBlind uint64                // the replica that it was asked for

	watches     map[ident.Group]*groupWatch
	nextBalance int // index of the last group that was searched for a balance move
	search      balanceSearch
	activity    activity
}

// sighting is a bucket seen half-done, and since when.
type sighting struct {
	state   BucketState
	attempt uint64
	since   time.Time
}

// NewController returns a controller; Run starts it.
func NewController(cfg ControllerConfig) (*Controller, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Interval == 0 {
		cfg.Interval = controllerInterval
	}
	if cfg.Alive == nil {
		cfg.Alive = func(ident.Node) bool { return true }
	}
	if cfg.OnEvent == nil {
		cfg.OnEvent = func(Event) {}
	}
	c := &Controller{cfg: cfg}
	c.forget()
	return c, nil
}

func (c *Controller) forget() {
	c.halfDone, c.dropped, c.raised = map[ident.ID]sighting{}, map[ident.ID]bool{}, map[spanID]uint64{}
	c.next, c.nextSpan, c.lastRaise, c.spanAt = 0, 0, 0, time.Time{}
	c.blindAt, c.lastBlind, c.refused = time.Time{}, 0, map[refusal]time.Time{}
	c.vacated, c.watches = map[refusal]time.Time{}, map[ident.Group]*groupWatch{}
	c.search, c.activity = balanceSearch{}, activity{}
}

// Run makes a pass every Interval until ctx ends. A membership change that is under way continues without that pause.
// A healthy cluster in which nothing changes gets at most one pass a second. Run is called once.
func (c *Controller) Run(ctx context.Context) error {
	t := time.NewTicker(c.cfg.Interval)
	defer t.Stop()
	for {
		if !c.resting(ctx) {
			c.Pass(ctx)
		}
		for i := 1; i < maxBurst && c.hurry && ctx.Err() == nil; i++ {
			c.Pass(ctx)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
			t.Reset(cadence.Next(c.cfg.Interval))
		}
	}
}

// Pass does a bounded amount of what is to be done now. It is called from one goroutine.
func (c *Controller) Pass(ctx context.Context) {
	c.hurry = false
	if !c.cfg.Leading() {
		c.forget()
		return
	}
	sctx, cancel := context.WithTimeout(ctx, controllerStep)
	v, err := c.cfg.Source.Sync(sctx)
	cancel()
	if err != nil || v.ClusterID.IsZero() {
		return // no quorum: whoever asks learns it there
	}
	c.activity.notePass(v, c.cfg.Now())
	c.replicas(ctx, v)
	c.form(ctx, v)
	c.buckets(ctx, v)
	c.minEpochs(ctx, v)
	c.spans(ctx)
}

func (c *Controller) report(duty string, err error, format string, args ...any) {
	c.cfg.OnEvent(Event{Duty: duty, Detail: fmt.Sprintf(format, args...), Err: err})
}

// form fixes the layout once the expected nodes have joined and follow group 0.
func (c *Controller) form(ctx context.Context, v *View) {
	if v.Formed || len(v.Groups[0].Replicas) < v.Expect {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, controllerStep)
	defer cancel()
	st, err := c.cfg.Replicas.Status(ctx, 0)
	if err != nil || !readyToForm(v, st) {
		return
	}
	_, err = Exec(ctx, c.cfg.Source, &Command{Op: OpForm, PGCount: c.cfg.PGCount, GroupCount: c.cfg.GroupCount})
	c.report("form", err, "%d nodes", v.Expect)
}

// buckets finishes what has been half-done, unchanged, for the grace.
func (c *Controller) buckets(ctx context.Context, v *View) {
	now := c.cfg.Now()
	seen := map[ident.ID]bool{}
	done := 0
	for _, name := range sortedKeys(v.Buckets) {
		b := v.Buckets[name]
		if b.State == BucketActive {
			continue
		}
		seen[b.ID] = true
		s, ok := c.halfDone[b.ID]
		if !ok || s.state != b.State || s.attempt != b.Attempt {
			c.halfDone[b.ID] = sighting{b.State, b.Attempt, now}
			continue
		}
		if now.Sub(s.since) < halfDoneGrace || done >= maxBucketsPass {
			continue
		}
		done++
		c.finishBucket(ctx, b)
	}
	maps.DeleteFunc(c.halfDone, func(id ident.ID, _ sighting) bool { return !seen[id] })
}

func (c *Controller) finishBucket(ctx context.Context, b *Bucket) {
	ctx, cancel := context.WithTimeout(ctx, controllerStep)
	defer cancel()
	if b.State == BucketCreating {
		_, err := finishCreate(ctx, c.cfg.BucketDeps, b)
		c.report("bucket", err, "create %s", b.Name)
		return
	}
	err := c.delete(ctx, b)
	if oerr.Is(err, oerr.BucketNotEmpty) {
		err = nil // back to active: finished, too
	}
	c.report("bucket", err, "delete %s", b.Name)
}

// delete begins an attempt of its own, so that an older one that is still under way cannot undo it.
func (c *Controller) delete(ctx context.Context, b *Bucket) error {
	res, err := Exec(ctx, c.cfg.Source, bucketCommand(OpBucketState, b, BucketDeleting))
	if err != nil {
		return err
	}
	return finishDelete(ctx, c.cfg.BucketDeps, res.Bucket)
}

// spans looks at the spans of one group each minute. A sealed span whose bucket is active was sealed by a deletion
// that was thought to have failed: it is finished. A span that no bucket has is dropped. The bucket is looked up
// in a view that is newer than the list: a span is made after its bucket, so what is missing then is gone for ever.
func (c *Controller) spans(ctx context.Context) {
	now := c.cfg.Now()
	if !c.spanAt.IsZero() && now.Sub(c.spanAt) < spanCheckInterval {
		return
	}
	c.spanAt = now
	ctx, cancel := context.WithTimeout(ctx, 2*controllerStep)
	defer cancel()
	c.nextSpan++
	if c.cfg.Source.View().Groups[c.nextSpan] == nil {
		c.nextSpan = 1
	}
	if c.cfg.Source.View().Groups[c.nextSpan] == nil {
		return // not formed
	}
	spans, err := c.cfg.Lister.Spans(ctx, c.nextSpan)
	if err != nil {
		c.report("span", err, "list of group %d", c.nextSpan)
		return
	}
	v, err := c.cfg.Source.Sync(ctx)
	if err != nil {
		return
	}
	done := 0
	for i := range spans {
		if sp := &spans[i]; !c.dropped[sp.Bucket] && done < maxBucketsPass {
			done += c.checkSpan(ctx, v, c.nextSpan, sp)
		}
	}
}

func (c *Controller) checkSpan(ctx context.Context, v *View, g ident.Group, sp *metadata.Span) (done int) {
	b := v.ByID[sp.Bucket]
	switch {
	case v.Recovering(): // the span may hold the only record of a bucket's objects
	case b == nil:
		err := c.dropSpan(ctx, g, sp)
		c.report("span", err, "drop span of removed bucket %s in group %d", sp.Bucket, g)
		return 1
	case b.State == BucketActive && sp.Sealed:
		err := c.delete(ctx, b)
		c.report("span", err, "finish deletion of bucket %s, whose span is sealed", b.Name)
		return 1
	}
	return 0
}

// dropSpan drops a span that no bucket has. It is sealed first: a creation that came late may have made it anew.
func (c *Controller) dropSpan(ctx context.Context, g ident.Group, sp *metadata.Span) error {
	ref := SpanRef{Start: sp.Start, End: sp.End, Generation: sp.Generation, Group: g}
	gone := &Bucket{ID: sp.Bucket}
	if !sp.Sealed {
		if err := span(ctx, c.cfg.BucketDeps, g, spanCommand(c.cfg.BucketDeps, metadata.OpSealSpan, gone, ref)); err != nil {
			return err
		}
	}
	err := span(ctx, c.cfg.BucketDeps, g, spanCommand(c.cfg.BucketDeps, metadata.OpDropSpan, gone, ref))
	if err != nil && !oerr.Is(err, oerr.NoSuchBucket) {
		return err
	}
	if len(c.dropped) >= maxDroppedSpans {
		clear(c.dropped)
	}
	c.dropped[sp.Bucket] = true
	return nil
}
