package delivery

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/fair"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata"
)

// Limits of a node.
const (
	minSlots, maxSlots = 256, 1024
	// A subscriber may use this part of the slots, which is about half of its author's share.
	subscriberShare = 8
	changesPerSlot  = 64 // in all windows together
	probeSlots      = 64
	maxCommands     = 32 // in flight, so that many cursors never crowd out clients' writes
)

// Leadership is one term in which this node leads a metadata group.
type Leadership struct {
	Group ident.Group
	Term  uint64
	// Ask answers from the rows that the leading replica has applied.
	Ask func(*metadata.Query) (*metadata.Answer, error)
}

// Router is the part of router.API that a Scanner uses.
type Router interface {
	GroupQuery(context.Context, ident.Group, *metadata.Query) (*metadata.Answer, error)
	GroupCommand(context.Context, ident.Group, *metadata.Command) (metadata.Result, error)
}

// Config is what a Scanner needs.
type Config struct {
	// Slots is how many attempts run at once. It is raised to 256, or lowered to 1,024.
	Slots int
	// LogBytes, unless 0, becomes the limit of each log that has changes.
	LogBytes int64
	// GroupLogBytes limits all logs of a group together. 0 is metadata.GroupLogLimit.
	GroupLogBytes int64

	Leads  func() []Leadership
	Router Router
	View   func() *cluster.View
	// NewCheck is called once for each subscriber in a term.
	NewCheck  func() Check
	Consumers map[metadata.SubscriberKind]Opener
	Log       *slog.Logger
}

// Scanner delivers the changes of the groups that this node leads.
//
// A node may have thousands of subscribers, and any target may be dead or stalled. So attempts and
// windows come from fair pools, in which a target gets at most half of what the others leave, and
// the target's users divide that in the same way. Attempts that follow a failure use a small pool
// of their own, and keep their slot for a moment if they fail again. A dead target therefore gets
// a bounded number of requests a second, however many buckets wait for it.
//
// Invariant: memory and goroutines depend on the number of subscribers with work, and never on the
// length of their backlogs.
type Scanner struct {
	cfg      Config
	slots    *fair.Pool
	probes   *fair.Pool
	windows  *fair.Pool // changes
	commands *semaphore.Weighted
	warnings *rate.Limiter
	wake     chan struct{}
	groups   atomic.Pointer[map[ident.Group]*group] // replaced, never changed
}

// New returns a Scanner. It starts nothing.
func New(cfg Config) *Scanner {
	cfg.Slots = min(max(cfg.Slots, minSlots), maxSlots)
	cfg.GroupLogBytes = cmp.Or(cfg.GroupLogBytes, metadata.GroupLogLimit)
	s := &Scanner{cfg: cfg, slots: fair.NewWithFactor(int64(cfg.Slots), 1), probes: fair.NewWithFactor(probeSlots, 1),
		windows: fair.NewWithFactor(int64(cfg.Slots)*changesPerSlot, 1), commands: semaphore.NewWeighted(maxCommands),
		warnings: rate.NewLimiter(1, 10), wake: make(chan struct{}, 1)}
	s.groups.Store(&map[ident.Group]*group{})
	return s
}

// Wake reports that leadership or the cluster's view has changed. It does not block.
func (s *Scanner) Wake() { retry.Signal(s.wake) }

// LogChanged reports that a change of a bucket's log has become visible. It does not block.
func (s *Scanner) LogChanged(id ident.Group, bucket ident.ID) {
	if g := (*s.groups.Load())[id]; g != nil {
		g.touch(bucket, true)
	}
}

// Run delivers until ctx ends, and then waits for all its goroutines.
func (s *Scanner) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	seen := s.cfg.View()
	// A host whose drive has failed reports no event, so leadership is also polled.
	for ok := true; ok; ok = retry.Wait(ctx, s.wake, cadence.Next(time.Second)) {
		v := s.cfg.View()
		if v != seen {
			retargeted := !maps.EqualFunc(v.Targets, seen.Targets, SameSettings)
			for _, g := range *s.groups.Load() {
				g.viewChanged(retargeted)
			}
			seen = v
		}
		s.follow(ctx, &running)
	}
}

// follow runs one group for each current leadership.
func (s *Scanner) follow(ctx context.Context, running *sync.WaitGroup) {
	old, next := *s.groups.Load(), map[ident.Group]*group{}
	for _, l := range s.cfg.Leads() {
		switch {
		case next[l.Group] != nil && next[l.Group].Term > l.Term: // a deposed replica on another drive
		case old[l.Group] != nil && old[l.Group].Term == l.Term:
			next[l.Group] = old[l.Group]
		default:
			next[l.Group] = newGroup(s, l)
		}
	}
	s.groups.Store(&next) // before the first survey, so that no change falls between them
	for id, g := range old {
		if next[id] != g {
			g.cancel()
		}
	}
	for id, g := range next {
		if old[id] != g {
			var term context.Context
			term, g.cancel = context.WithCancel(ctx)
			running.Go(func() { g.run(term) })
		}
	}
}

// SameSettings reports whether a consumer of target a can go on with b. A grant for another user
// or a resealed secret must not interrupt a long copy.
func SameSettings(a, b *cluster.Target) bool {
	return a.Incarnation == b.Incarnation && a.SecretID == b.SecretID && a.CA == b.CA &&
		a.Region == b.Region && a.Subject == b.Subject && a.BytesPerSec == b.BytesPerSec
}
