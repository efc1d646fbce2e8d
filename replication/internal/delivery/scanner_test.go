package delivery_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
	dt "objstore/replication/internal/delivery/deliverytest"
)

var errDown = errors.New("connection refused")

type behavior func(context.Context, *delivery.Subscription, *metadata.Change) error

func healthy(context.Context, *delivery.Subscription, *metadata.Change) error { return nil }
func dead(context.Context, *delivery.Subscription, *metadata.Change) error    { return errDown }

func stalled(ctx context.Context, _ *delivery.Subscription, _ *metadata.Change) error {
	<-ctx.Done()
	return ctx.Err()
}

func refuse(err error) behavior {
	return func(_ context.Context, _ *delivery.Subscription, c *metadata.Change) error {
		if strings.HasPrefix(c.Key, "bad") {
			return err
		}
		return nil
	}
}

// rig has senders whose Config is a prefix of keys. Each attempt takes 10 ms.
type rig struct {
	*dt.Group
	behavior                                   atomic.Pointer[behavior]
	opened, open, read, tries, sending, events atomic.Int64
}

func test(t *testing.T, cfg delivery.Config, f func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Group: dt.New(t)}
		r.behave(healthy)
		cfg.Consumers = map[metadata.SubscriberKind]delivery.Opener{metadata.SubscriberNotification: delivery.Senders(r.openSender)}
		r.Start(cfg)
		f(r)
	})
}

func (r *rig) behave(b behavior) { r.behavior.Store(&b) }

func (r *rig) openSender(_ context.Context, sub delivery.Subscription) (delivery.Sender, error) {
	r.opened.Add(1)
	r.open.Add(1)
	return &sender{rig: r, sub: sub}, nil
}

type sender struct {
	*rig
	sub        delivery.Subscription
	busy, last sync.Map // by key
}

func (s *sender) Close() { s.open.Add(-1) }

func (s *sender) Wants(c *metadata.Change) bool {
	s.read.Add(1)
	return strings.HasPrefix(c.Key, string(s.sub.Subscriber.Config))
}

func (s *sender) Send(ctx context.Context, c *metadata.Change) error {
	s.tries.Add(1)
	s.sending.Add(1)
	defer s.sending.Add(-1)
	if _, busy := s.busy.Swap(c.Key, true); busy {
		s.Errorf("two events of key %s are in flight", c.Key)
	}
	defer s.busy.Delete(c.Key)
	retry.Pause(ctx, 10*time.Millisecond)
	if err := (*s.behavior.Load())(ctx, &s.sub, c); err != nil {
		return err
	}
	if last, ok := s.last.Swap(c.Key, c.Position); ok && last.(uint64) >= c.Position {
		s.Errorf("key %s: position %d follows %d", c.Key, c.Position, last)
	}
	s.events.Add(1)
	return nil
}

func (r *rig) subscribe(b dt.Bucket, target, author, prefix string) dt.Bucket {
	if r.Source.View().Targets[target] == nil {
		r.SetTarget(target, func(*cluster.Target) {})
	}
	b.Do(&metadata.Command{Op: metadata.OpSetNotifications, Log: metadata.LogCommand{BucketName: "bucket",
		Subscribers: []metadata.Subscriber{{Name: target, Target: target, Author: author, Config: []byte(prefix)}}}})
	return b
}

func (r *rig) bucket() dt.Bucket { return r.subscribe(r.NewBucket(), "hook", "ann", "") }

func fill(b dt.Bucket, n int) dt.Bucket {
	for i := range n {
		b.Put(fmt.Sprint("key", i))
	}
	return b
}

func cursor(b dt.Bucket) uint64 { return b.Log().Subscribers[0].Cursor }

func TestKeysRunInParallelAndEachInOrderThroughFailures(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		var failed sync.Map
		r.behave(func(_ context.Context, _ *delivery.Subscription, c *metadata.Change) error {
			if _, again := failed.Swap(c.Position, true); c.Position%7 == 0 && !again {
				return errDown
			}
			return nil
		})
		b := r.bucket()
		for range 30 {
			fill(b, 20)
		}
		r.Pass(3 * time.Second) // one at a time would take 7 s
		dt.Expect(r, "events", r.events.Load(), 600)
		dt.Expect(r, "cursor", cursor(b), 600)
		dt.Expect(r, "errors", b.Fact().Errors, 600/7)
	})
}

func TestCommitsAreRareAndDelayNoEvent(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		var commits atomic.Int64
		r.Router.OnCommand(func(c *metadata.Command) error {
			if c.Op != metadata.OpAdvanceCursor {
				return nil
			}
			time.Sleep(200 * time.Millisecond)
			if commits.Add(1) == 2 {
				return oerr.Errorf("test", oerr.Unavailable, "no quorum")
			}
			return nil
		})
		b := r.bucket()
		r.Pass(time.Minute)
		for i := range int64(500) {
			b.Put("key")
			r.Pass(10 * time.Millisecond)
			dt.Expect(r, "events", r.events.Load(), i+1)
		}
		dt.Between(r, "successful commits in 5 s", commits.Load()-1, 3, 5)
	})
}

func TestAnIdleGroupCostsNothing(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		b := fill(r.bucket(), 5)
		r.Pass(2 * time.Minute)
		dt.Expect(r, "open senders", r.open.Load(), 0)
		before := r.Router.Queries.Load() + r.Router.Commands.Load()
		r.Pass(10 * time.Minute)
		dt.Expect(r, "queries and commands", r.Router.Queries.Load()+r.Router.Commands.Load(), before)
		b.Put("key")
		r.Pass(10 * time.Millisecond)
		dt.Expect(r, "events", r.events.Load(), 6)
	})
}

func TestFailingKeysHoldTheCursorButNoOtherKey(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		r.behave(refuse(errDown))
		b := fill(r.bucket(), 3)
		for i := range 10 {
			b.Put(fmt.Sprint("bad", i))
		}
		r.Pass(time.Minute)
		fill(b, 1500)
		r.Pass(4 * time.Second)
		dt.Expect(r, "events", r.events.Load(), 1503)
		dt.Expect(r, "cursor", cursor(b), 3)
		r.behave(refuse(delivery.ErrGiveUp))
		r.Pass(5 * time.Second)
		dt.Expect(r, "cursor", cursor(b), 1513)
		dt.Expect(r, "missed", b.Log().Subscribers[0].Missed, 10)
	})
}

func TestAFolderOfInvalidEventsIsNoOutage(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		r.behave(refuse(delivery.ErrInvalid))
		b := r.bucket()
		for i := range 900 {
			b.Put(fmt.Sprint("bad", i))
		}
		b.Put("good")
		r.Pass(2 * time.Second)
		dt.Expect(r, "events", r.events.Load(), 1)
		before := r.tries.Load()
		r.Pass(5 * time.Second)
		dt.Between(r, "attempts in 5 s", r.tries.Load()-before, 1, 5*128)
		dt.Between(r, "failing for", time.Since(b.Fact().FailingSince), 5*time.Second, 7*time.Second)
	})
}

func TestTheEventAtTheCursorCanBeGivenUpAfterThousandsOfLaterOnes(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		var repaired atomic.Bool
		r.behave(func(_ context.Context, _ *delivery.Subscription, c *metadata.Change) error {
			if c.Position == 1 && !repaired.Load() {
				return errDown
			}
			return delivery.ErrGiveUp
		})
		b := fill(r.bucket(), 4100)
		r.Pass(10 * time.Second)
		dt.Expect(r, "cursor", cursor(b), 0)
		repaired.Store(true)
		r.Pass(time.Minute)
		dt.Expect(r, "missed", b.Log().Subscribers[0].Missed, 4100)
	})
}

func TestADeposedLeaderStopsAtOnceAndTheNextRepeatsItsWork(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		r.behave(stalled)
		b := fill(r.bucket(), 5)
		r.Pass(time.Second)
		dt.Expect(r, "attempts in flight", r.sending.Load(), 5)
		r.Lead(0)
		dt.Expect(r, "attempts in flight", r.sending.Load(), 0)
		dt.Expect(r, "facts", len(r.Scanner.Facts()), 0)
		r.behave(healthy)
		b.Put("key")
		r.Pass(time.Minute)
		dt.Expect(r, "cursor", cursor(b), 0)
		r.Lead(3)
		r.Pass(time.Second)
		dt.Expect(r, "events", r.events.Load(), 6)
	})
}

func TestNewRulesApplyToTheNextChangeAndRepeatNothing(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		b := r.subscribe(r.NewBucket(), "hook", "ann", "a")
		for _, key := range []string{"a1", "b1", "a2"} {
			b.Put(key)
			r.Pass(100 * time.Millisecond)
		}
		r.subscribe(b, "hook", "ann", "").Put("b2")
		r.Pass(time.Second)
		dt.Expect(r, "events", r.events.Load(), 3)

		r.behave(stalled)
		b.Put("a3")
		r.Pass(time.Second)
		b.Do(&metadata.Command{Op: metadata.OpSetNotifications})
		r.Pass(time.Second)
		dt.Expect(r, "open senders", r.open.Load(), 0)
		dt.Expect(r, "facts", len(r.Scanner.Facts()), 0)
	})
}

func TestOnlyNewSettingsOfATargetReplaceItsConsumers(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		r.behave(stalled)
		fill(r.bucket(), 1)
		r.Pass(time.Second)
		r.behave(healthy)
		r.SetTarget("hook", func(t *cluster.Target) { t.Users = []string{"bob"} })
		r.Pass(time.Second)
		dt.Expect(r, "senders", r.opened.Load(), 1)
		r.SetTarget("hook", func(t *cluster.Target) { t.SecretID = ident.New() })
		r.Pass(time.Second)
		dt.Expect(r, "events", r.events.Load(), 1)
	})
}

func TestARevokedGrantHoldsTheBacklog(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		b := fill(r.bucket(), 1)
		r.Pass(time.Second)
		r.Revoke("ann", true)
		fill(b, 5)
		r.Pass(90 * time.Second)
		dt.Expect(r, "attempts", r.tries.Load(), 1)
		dt.Expect(r, "error", b.Fact().LastError, "ann has no grant")
		r.Revoke("ann", false)
		r.Pass(4 * time.Second)
		dt.Expect(r, "cursor", cursor(b), 6)
		dt.Expect(r, "failing since", b.Fact().FailingSince, time.Time{})
	})
}
