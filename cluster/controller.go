package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"objstore/internal/format"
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
	Lister   SpanLister // nil: spans that no bucket has are not looked for, and minimum epochs not raised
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
	c.search = balanceSearch{}
}

// Run makes a pass every Interval until ctx ends. A membership change that is under way continues without that pause.
// It is called once.
func (c *Controller) Run(ctx context.Context) error {
	t := time.NewTicker(c.cfg.Interval)
	defer t.Stop()
	for {
		c.Pass(ctx)
		for i := 1; i < maxBurst && c.hurry && ctx.Err() == nil; i++ {
			c.Pass(ctx)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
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
	_, err = exec(ctx, c.cfg.Source, &Command{Op: OpForm, PGCount: c.cfg.PGCount, GroupCount: c.cfg.GroupCount})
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
	for id := range c.halfDone {
		if !seen[id] {
			delete(c.halfDone, id)
		}
	}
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
	res, err := exec(ctx, c.cfg.Source, bucketCommand(OpBucketState, b, BucketDeleting))
	if err != nil {
		return err
	}
	return finishDelete(ctx, c.cfg.BucketDeps, res.Bucket)
}

// replicas takes one step for each of a few groups.
func (c *Controller) replicas(ctx context.Context, v *View) {
	if followsLayout(v) {
		c.followLayout(ctx, v)
		return
	}
	ids := sortedKeys(v.Groups)
	done, want := 0, metaVoters(v)
	for i := range ids {
		g := v.Groups[ids[(int(c.next)+i)%len(ids)]]
		if g.ID != 0 && !needsStep(v, g, want) {
			continue
		}
		if done++; done > maxGroupsPass {
			c.next = ident.Group((int(c.next) + i) % len(ids))
			return
		}
		c.stepGroup(ctx, v, g)
	}
	c.next = 0
}

// needsStep reports, from the view alone, whether a metadata group may need a change.
func needsStep(v *View, g *Group, want int) bool {
	if len(g.Replicas) != max(len(g.Founders), want) {
		return true
	}
	for _, r := range g.Replicas {
		if r.Learner || !v.Fit(r) {
			return true
		}
	}
	return false
}

func (c *Controller) stepGroup(ctx context.Context, v *View, g *Group) {
	ctx, cancel := context.WithTimeout(ctx, controllerStep)
	defer cancel()
	st, ok := c.groupStatus(ctx, g)
	if !ok {
		return
	}
	s := planGroup(v, g, st, c.choice(g.ID))
	if s.kind == stepNone && g.ID == 0 {
		s = c.blindNode(ctx, v, st)
	}
	if s.kind == stepAdd && len(st.Members) >= host.MaxLevel1Members && v.Format < format.LargeClusters {
		c.report("replica", v.Require(format.LargeClusters, "a 17th member of group 0"), "group %d: %s %#x", g.ID, s.kind, s.replica.ID)
		return
	}
	c.takeStep(ctx, v, g.ID, s)
}

// groupStatus returns a group's status at its leader, and notes the drives of its retired replicas.
func (c *Controller) groupStatus(ctx context.Context, g *Group) (host.GroupStatus, bool) {
	st, err := c.cfg.Replicas.Status(ctx, g.ID)
	if err != nil {
		c.report("replica", err, "status of group %d", g.ID)
		return host.GroupStatus{}, false
	}
	for _, r := range g.Replicas {
		if r.Retired && len(c.vacated) < maxRefused {
			c.vacated[refusal{g.ID, r.Drive}] = c.cfg.Now()
		}
	}
	return st, true
}

func (c *Controller) takeStep(ctx context.Context, v *View, g ident.Group, s step) {
	var err error
	switch s.kind {
	case stepNone:
		return
	case stepRecord:
		_, err = exec(ctx, c.cfg.Source, &Command{Op: OpSetReplicas, Group: g, Replicas: s.members})
	case stepAdd:
		err = c.addLearner(ctx, v, g, s.replica)
	case stepRetire:
		err = c.retire(ctx, g, s.replica)
	case stepPromote:
		err = c.cfg.Replicas.Promote(ctx, g, s.replica.ID)
	case stepDemote:
		err = c.demote(ctx, g, s.replica.ID)
	case stepRemove:
		err = c.cfg.Replicas.Remove(ctx, g, s.replica.ID)
	}
	newMember := g == 0 && (s.kind == stepAdd || s.kind == stepRecord)
	midMove := followsLayout(v) && (s.kind == stepPromote || s.kind == stepRecord) // the group may have an even number of voters
	if err == nil && (newMember || midMove) {
		c.hurry = true
	}
	c.report("replica", err, "group %d: %s %#x", g, s.kind, s.replica.ID)
}

// addLearner adds r and remembers a refusal. If the node has lost a replica with this ID before it was recorded, the ID
// is retired so that the next attempt has a fresh one. That happens at most once in refusedFor.
func (c *Controller) addLearner(ctx context.Context, v *View, g ident.Group, r Replica) error {
	err := c.cfg.Replicas.AddLearner(ctx, g, host.Member{Replica: r.ID, Node: r.Node, Learner: true})
	if g == 0 {
		c.lastAdd = r.Node
		if transient(err) && !c.holdsElsewhere(ctx, r) { // a node that is still starting expects its replica on its first drive
			return err
		}
	}
	key := refusal{g, r.Drive}
	if _, again := c.refused[key]; err == nil || again || len(c.refused) >= maxRefused {
		return err
	}
	c.refused[key] = c.cfg.Now()
	if v.Format >= format.FreshReplicaIDs && oerr.Is(err, oerr.DriveFenced) {
		return errors.Join(err, c.retire(ctx, g, r))
	}
	return err
}

// transient reports whether an error is about a node or a leader that is not ready, rather than about a drive.
func transient(err error) bool {
	return slices.Contains([]oerr.Kind{oerr.Unavailable, oerr.DeadlineExceeded, oerr.OutcomeUnknown, oerr.NotLeader, oerr.Busy, oerr.Closed}, oerr.KindOf(err))
}

// holdsElsewhere reports whether r's node is running with a replica of group 0 on another drive than r's.
func (c *Controller) holdsElsewhere(ctx context.Context, r Replica) bool {
	if !c.cfg.Alive(r.Node) {
		return false
	}
	held, err := c.cfg.Replicas.Held(ctx, r.Node, 0)
	return err == nil && held.Replica != 0 && host.ReplicaDrive(held.Replica) != r.Drive
}

func (c *Controller) retire(ctx context.Context, g ident.Group, r Replica) error {
	_, err := exec(ctx, c.cfg.Source, &Command{Op: OpRetireReplicas,
		Drive: &Drive{ID: r.Drive, Incarnation: host.ReplicaIncarnation(r.ID)}, Retire: []RetiredReplica{{Group: g, ID: r.ID}}})
	return err
}

// refusal is a drive that could not be given a replica of a group: it may have had one, which never comes back.
type refusal struct {
	group ident.Group
	drive ident.Drive
}

// choice prefers drives of nodes that seem to be there and that have not refused the group lately. Among those, the
// drive of a retired replica comes first, so that the layout stays as it was.
func (c *Controller) choice(g ident.Group) choice {
	now := c.cfg.Now()
	maps.DeleteFunc(c.refused, func(_ refusal, at time.Time) bool { return now.Sub(at) > refusedFor })
	maps.DeleteFunc(c.vacated, func(_ refusal, at time.Time) bool { return now.Sub(at) > vacatedFor })
	return func(d *Drive) (more int, ok bool) {
		if _, refused := c.refused[refusal{g, d.ID}]; refused {
			more = refusedLoad
		} else if _, vacated := c.vacated[refusal{g, d.ID}]; vacated {
			more = -refusedLoad
		}
		if g == 0 && d.Node <= c.lastAdd {
			more++ // nodes take turns, so that one that is down does not hold up the rest
		}
		return more, c.cfg.Alive(d.Node)
	}
}

// blindNode finds a node that has lost its replica of group 0 with a drive and was started without that: it has begun an
// empty one on another drive, which it asks nobody to fill, because it does not know the cluster without it. The lost replica
// stays a member until its drive is fenced or replaced, for which the node has to follow group 0.
//
// The node cannot know the drive's generation, so the ID that it chose may have been in the group before. Only the drive is
// taken from it: the learner gets that drive's next ID. If the empty replica is on the member's own drive, the member is gone.
func (c *Controller) blindNode(ctx context.Context, v *View, st host.GroupStatus) step {
	now := c.cfg.Now()
	if len(st.Silent) == 0 || !c.blindAt.IsZero() && now.Sub(c.blindAt) < blindCheckInterval {
		return step{}
	}
	silent := slices.Sorted(slices.Values(st.Silent))
	at, found := slices.BinarySearch(silent, c.lastBlind)
	if found {
		at++ // it has had its turn
	}
	c.blindAt, c.lastBlind = now, silent[at%len(silent)]
	i := slices.IndexFunc(st.Members, func(m host.Member) bool { return m.Replica == c.lastBlind })
	if i < 0 {
		return step{}
	}
	held, err := c.cfg.Replicas.Held(ctx, st.Members[i].Node, 0)
	if err != nil || held.Applied != 0 {
		return step{} // a node that is down, or one that follows
	}
	d := v.Drives[host.ReplicaDrive(held.Replica)]
	if d == nil || d.Node != st.Members[i].Node || d.NoMeta || d.State != DriveActive || !d.created(held.Replica) {
		return step{}
	}
	if v.Format >= format.FreshReplicaIDs && held.Replica != c.lastBlind && d.created(c.lastBlind) {
		return step{kind: stepRetire, replica: Replica{ID: c.lastBlind, Node: d.Node, Drive: d.ID}}
	}
	if slices.ContainsFunc(st.Members, func(m host.Member) bool { return d.created(m.Replica) }) {
		return step{} // it is being filled
	}
	return step{kind: stepAdd, replica: replicaOn(d)}
}

// spans looks at the spans of one group each minute. A sealed span whose bucket is active was sealed by a deletion
// that was thought to have failed: it is finished. A span that no bucket has is dropped. The bucket is looked up
// in a view that is newer than the list: a span is made after its bucket, so what is missing then is gone for ever.
func (c *Controller) spans(ctx context.Context) {
	now := c.cfg.Now()
	if c.cfg.Lister == nil || !c.spanAt.IsZero() && now.Sub(c.spanAt) < spanCheckInterval {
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
