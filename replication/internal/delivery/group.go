package delivery

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	// roundPause spaces the rounds of a busy group. Running feeds are woken directly.
	roundPause   = 20 * time.Millisecond
	trimInterval = time.Second
	idlePause    = time.Hour // also bounds the effect of a step of the wall clock
)

// group follows the logs of one metadata group for one term. It lists them once, and then reads
// only those that have changed, so an idle group costs nothing.
type group struct {
	Leadership
	scanner *Scanner
	cancel  context.CancelFunc
	wake    chan struct{}
	stale   atomic.Bool    // all logs must be listed again
	running sync.WaitGroup // the feeds

	// Only run uses these.
	logs     map[ident.ID]*metadata.LogState
	surveyed bool // the subscribers that earlier leaders may have served are known

	mu struct {
		sync.Mutex
		dirty map[ident.ID]struct{}
		feeds map[ident.ID][]*feed // by bucket
	}
}

func newGroup(s *Scanner, l Leadership) *group {
	g := &group{Leadership: l, scanner: s, wake: make(chan struct{}, 1), logs: map[ident.ID]*metadata.LogState{}}
	g.mu.dirty, g.mu.feeds = map[ident.ID]struct{}{}, map[ident.ID][]*feed{}
	g.stale.Store(true)
	return g
}

// touch has the state of a bucket's log read again.
func (g *group) touch(bucket ident.ID, wakeFeeds bool) {
	g.mu.Lock()
	defer g.mu.Unlock() // a feed that update finds running has had its wake-up, and so cannot stop
	g.mu.dirty[bucket] = struct{}{}
	retry.Signal(g.wake)
	if wakeFeeds {
		for _, f := range g.mu.feeds[bucket] {
			retry.Signal(f.wake)
		}
	}
}

// viewChanged wakes the running feeds, which check their grants. After a change of a target, it
// starts the others too: replication has to fill a new destination.
func (g *group) viewChanged(retargeted bool) {
	for _, f := range g.feeds() {
		retry.Signal(f.wake)
	}
	if retargeted {
		g.stale.Store(true)
		retry.Signal(g.wake)
	}
}

func (g *group) feeds() (all []*feed) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, feeds := range g.mu.feeds {
		all = append(all, feeds...)
	}
	return all
}

func (g *group) run(ctx context.Context) {
	defer g.running.Wait()
	var nextTrim time.Time
	for ctx.Err() == nil {
		err := g.refresh(ctx)
		wait := time.Until(nextTrim)
		if err == nil && wait <= 0 {
			wait, err = g.trim(ctx)
			nextTrim = time.Now().Add(trimInterval)
		}
		if err != nil {
			if ctx.Err() == nil && !retry.Transient(err) && g.scanner.warnings.Allow() {
				g.scanner.cfg.Log.Warn("cannot read or trim the change logs; retrying", "group", g.Group, "error", err)
			}
			g.stale.Store(true)
			retry.Pause(ctx, time.Second)
			continue
		}
		retry.Pause(ctx, roundPause)
		retry.Wait(ctx, g.wake, wait)
	}
}

// refresh reads the logs that have changed, and starts their feeds.
func (g *group) refresh(ctx context.Context) error {
	g.mu.Lock()
	dirty := slices.Collect(maps.Keys(g.mu.dirty))
	clear(g.mu.dirty)
	g.mu.Unlock()
	for _, bucket := range dirty {
		if !g.stale.Load() && !g.reread(ctx, bucket) {
			g.stale.Store(true)
		}
	}
	if g.stale.Swap(false) {
		return g.survey(ctx)
	}
	return nil
}

// reread updates one log. It reports false if only a survey can tell.
func (g *group) reread(ctx context.Context, bucket ident.ID) bool {
	span := metadata.Span{Bucket: bucket}
	if log := g.logs[bucket]; log != nil {
		span = log.Span
	} else if b := g.scanner.cfg.View().ByID[bucket]; b != nil && len(b.Spans) > 0 {
		span.Generation = b.Spans[0].Generation
	}
	switch a, err := g.ask(span, &metadata.Query{Op: metadata.QueryChanges, Max: 1}); {
	case err == nil:
		g.update(ctx, &a.Logs[0])
	case oerr.Is(err, oerr.NoSuchBucket):
		g.update(ctx, &metadata.LogState{Span: span})
	default:
		return false
	}
	return true
}

// survey updates all logs. Its queries are linearizable, so after the first one the local replica
// has everything that earlier leaders have committed.
func (g *group) survey(ctx context.Context) error {
	gone := maps.Clone(g.logs)
	for after, more := "", true; more; {
		a, err := g.scanner.cfg.Router.GroupQuery(ctx, g.Group, &metadata.Query{Op: metadata.QueryLogs, After: after, Max: metadata.MaxListKeys})
		if err != nil {
			return err
		}
		for _, log := range a.Logs {
			delete(gone, log.Span.Bucket)
			g.update(ctx, &log)
		}
		after, more = a.Next, a.Truncated
	}
	for _, log := range gone {
		g.update(ctx, &metadata.LogState{Span: log.Span})
	}
	g.surveyed = true
	return nil
}

// update records the state of a log, and gives it one feed for each subscriber. The feed of a
// removed subscriber ends by itself.
func (g *group) update(ctx context.Context, log *metadata.LogState) {
	bucket := log.Span.Bucket
	g.mu.Lock()
	defer g.mu.Unlock()
	old := g.mu.feeds[bucket]
	var feeds []*feed
	for i := range log.Subscribers {
		sub := &log.Subscribers[i]
		if g.scanner.cfg.Consumers[sub.Kind] == nil { // gateways serve their own watchers
			continue
		}
		var f *feed
		if at := slices.IndexFunc(old, func(f *feed) bool { return f.id == idOf(sub) }); at >= 0 {
			f = old[at]
		} else {
			f = newFeed(g, log, sub)
		}
		feeds = append(feeds, f)
		f.start(ctx, log.Span)
	}
	for _, f := range old {
		if !slices.Contains(feeds, f) {
			retry.Signal(f.wake)
		}
	}
	g.logs[bucket], g.mu.feeds[bucket] = log, feeds
	if len(log.Subscribers) == 0 {
		delete(g.logs, bucket)
		delete(g.mu.feeds, bucket)
	}
}

// trim removes lapsed subscribers, and enforces the group's limits. It returns how long it has
// nothing to do if no log changes.
func (g *group) trim(ctx context.Context) (wait time.Duration, err error) {
	keep := g.keepBytes()
	if keep > 0 { // watchers move their cursors unnoticed
		if err := g.survey(ctx); err != nil {
			return 0, err
		}
		keep = g.keepBytes()
	}
	wait, err = idlePause, g.evictDeleted(ctx)
	limit, began := g.scanner.cfg.LogBytes, time.Now()
	for bucket, log := range g.logs {
		if time.Since(began) > trimInterval/4 { // other buckets' feeds may wait to be started
			return 0, err
		}
		if untilLapse(log) <= 0 && g.reread(ctx, bucket) { // a watch has usually been renewed
			if log = g.logs[bucket]; log == nil {
				continue
			}
		}
		wait = min(wait, untilLapse(log))
		resized := limit != 0 && limit != log.LimitBytes && log.Bytes > 0 // a held cursor commits nothing
		if resized || untilLapse(log) <= 0 || (keep > 0 && log.Bytes > keep) {
			_, failure := g.command(ctx, log.Span, &metadata.Command{Op: metadata.OpTrimLog, Log: metadata.LogCommand{KeepBytes: keep}})
			if !oerr.Is(failure, oerr.NoSuchBucket) {
				err = errors.Join(err, failure)
			}
		}
	}
	return wait, err
}

func untilLapse(log *metadata.LogState) time.Duration {
	if due := log.TrimDue(); due != 0 {
		return time.Until(time.UnixMilli(due))
	}
	return idlePause
}

// keepBytes returns 0 if the group is within its limit. Otherwise it returns the size to which the
// largest logs must be cut, so that a sixteenth of the limit is free. Smaller logs lose nothing.
func (g *group) keepBytes() int64 {
	var sizes []int64
	var total int64
	for _, log := range g.logs {
		sizes, total = append(sizes, log.Bytes), total+log.Bytes
	}
	room := g.scanner.cfg.GroupLogBytes
	if total <= room {
		return 0
	}
	room -= room / 16
	slices.Sort(sizes)
	for sizes[0] <= room/int64(len(sizes)) {
		room, sizes = room-sizes[0], sizes[1:]
	}
	return max(room/int64(len(sizes)), 1)
}

func (g *group) ask(span metadata.Span, q *metadata.Query) (*metadata.Answer, error) {
	q.Bucket = span.Bucket
	q.Generation = span.Generation
	q.Key = max(q.Key, span.Start)
	return g.Ask(q)
}

func (g *group) command(ctx context.Context, span metadata.Span, cmd *metadata.Command) (metadata.Result, error) {
	s := g.scanner
	if err := s.commands.Acquire(ctx, 1); err != nil {
		return metadata.Result{}, err
	}
	defer s.commands.Release(1)
	defer g.touch(span.Bucket, false) // the log has shrunk
	cmd.Bucket = span.Bucket
	cmd.Generation = span.Generation
	cmd.Key = span.Start
	cmd.Log.LimitBytes = s.cfg.LogBytes
	return s.cfg.Router.GroupCommand(ctx, g.Group, cmd)
}
