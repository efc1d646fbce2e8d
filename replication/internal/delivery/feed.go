package delivery

import (
	"context"
	"errors"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// checkInterval is how long the result of a Check lasts, unless the view changes. A policy can also
// depend on the time.
const checkInterval = time.Minute

// Check fails unless the author of a subscriber's rules still has the rights that they need. It may
// use the subscription's Bucket, BucketName, Subscriber and Ask. Calls do not overlap.
type Check func(context.Context, *Subscription) error

// subscriberID identifies a subscriber within its log.
type subscriberID struct {
	kind metadata.SubscriberKind
	name string
	id   ident.ID
}

func idOf(s *metadata.Subscriber) subscriberID { return subscriberID{s.Kind, s.Name, s.ID} }

// in returns the subscriber, or nil if it has been removed.
func (id subscriberID) in(log *metadata.LogState) *metadata.Subscriber {
	if s := log.Subscriber(id.kind, id.name); s != nil && s.ID == id.id {
		return s
	}
	return nil
}

// feed is the delivery to one subscriber during one term. It has a goroutine only while there is
// work. Whatever changes or goes wrong, it ends its run, and starts the next from the committed
// state, just as a new leader would.
type feed struct {
	group      *group
	id         subscriberID
	bucketName string
	wake       chan struct{}

	// Only the feed's goroutine uses these.
	tried       uint64 // nobody has attempted a change after this position
	interrupted bool   // see Subscription
	warned      time.Time
	check       Check
	checked     time.Time

	mu struct {
		sync.Mutex
		span    metadata.Span
		running bool
		fact    Fact
	}
}

func newFeed(g *group, log *metadata.LogState, sub *metadata.Subscriber) *feed {
	f := &feed{group: g, id: idOf(sub), bucketName: log.BucketName, wake: make(chan struct{}, 1)}
	f.check = g.scanner.cfg.NewCheck()
	f.mu.fact = Fact{Group: g.Group, Bucket: log.Span.Bucket, Subscriber: sub.Name, Kind: sub.Kind, Target: sub.Target}
	if !g.surveyed {
		f.tried, f.interrupted = min(log.End, readLimit(sub)), true
	}
	return f
}

// start starts the feed's goroutine, unless it runs.
func (f *feed) start(ctx context.Context, span metadata.Span) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.span = span
	if !f.mu.running {
		f.mu.running = true
		f.group.running.Go(func() { f.supervise(ctx) })
	}
}

// stop reports whether the goroutine may end. It may not if a wake-up has come since its last read.
func (f *feed) stop() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.running = len(f.wake) > 0
	return !f.mu.running
}

func (f *feed) supervise(ctx context.Context) {
	for failures := 0; ; retry.Pause(ctx, roundPause) {
		select {
		case <-f.wake:
		default:
		}
		f.mu.Lock()
		span := f.mu.span
		f.mu.Unlock()
		switch err := f.deliver(ctx, span); {
		case ctx.Err() != nil:
			return
		case errors.Is(err, ErrIdle), oerr.Is(err, oerr.NoSuchBucket):
			f.record(Outcome{})
			if f.stop() {
				return
			}
		case errors.Is(err, ErrRestart):
			failures = 0
		case oerr.Is(err, oerr.StaleEpoch):
			f.group.touch(span.Bucket, false)
		default:
			failures++
			f.record(Outcome{Err: err, Unavailable: true})
			retry.Pause(ctx, backoff(failures))
			if oerr.Is(err, oerr.PermissionDenied) || oerr.Is(err, oerr.NoSuchEntity) {
				retry.Wait(ctx, f.wake, checkInterval)
			}
		}
	}
}

// deliver opens a consumer, and runs it until it is idle or must be replaced.
func (f *feed) deliver(ctx context.Context, span metadata.Span) error {
	g := f.group
	a, err := g.ask(span, &metadata.Query{Op: metadata.QueryLog})
	if err != nil {
		return err
	}
	log := &a.Logs[0]
	subscriber := f.id.in(log)
	if subscriber == nil || (subscriber.Kind == metadata.SubscriberNotification && subscriber.Cursor == log.End) {
		return ErrIdle
	}
	sub := Subscription{Group: g.Group, Term: g.Term, Bucket: span.Bucket, BucketName: log.BucketName,
		BucketCreated: log.BucketCreated, Subscriber: *subscriber, Interrupted: f.interrupted, group: g, span: span}
	view := g.scanner.cfg.View()
	if b := view.ByID[span.Bucket]; b != nil { // a recovery can rename a bucket
		sub.BucketName = b.Name
	}
	if sub.Target, err = f.permittedTarget(ctx, subscriber); err != nil {
		return err
	}
	consumer, err := g.scanner.cfg.Consumers[subscriber.Kind](ctx, sub)
	if err != nil {
		return err
	}
	defer consumer.Close()
	return newRun(f, sub, consumer, view).loop(ctx)
}

// permittedTarget returns a subscriber's target if its rules may still deliver.
func (f *feed) permittedTarget(ctx context.Context, subscriber *metadata.Subscriber) (*cluster.Target, error) {
	f.mu.Lock()
	span := f.mu.span
	f.mu.Unlock()
	f.checked = time.Now()
	sub := &Subscription{Bucket: span.Bucket, BucketName: f.bucketName, Subscriber: *subscriber, group: f.group, span: span}
	if err := f.check(ctx, sub); err != nil {
		return nil, err
	}
	return f.group.scanner.cfg.View().Target(subscriber.Target)
}
