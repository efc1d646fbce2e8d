package direct

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/oerr"
	"objstore/shard/dc"
)

func revocable() Target {
	to := target()
	to.Revocable = true
	return to
}

func ending(e dc.Ending, r Reason) *answer { return &answer{ending: e, reason: r, start: thisStart} }

func TestWritesEndOnlyWithProof(t *testing.T) {
	for name, c := range map[string]struct {
		answer *answer
		err    error
		delay  time.Duration
		ended  bool
	}{
		"completed":        {answer: ending(dc.Completed, ReasonNone), ended: true},
		"refused":          {answer: ending(dc.NonePosted, ReasonShard), ended: true},
		"invalid order":    {err: oerr.Errorf("test", oerr.InvalidArgument, "reserved"), ended: true},
		"reset":            {answer: ending(dc.Reset, ReasonNoAnswer)},
		"reset while busy": {answer: ending(dc.Reset, ReasonBusy), delay: shareWait},
		"stuck":            {answer: ending(dc.Unknown, ReasonStopped)},
		"unparsable":       {answer: ending(9, ReasonOther)},
		"lost connection":  {err: oerr.Errorf("test", oerr.Unavailable, "broke")},
		"unknown error":    {err: errors.New("anything")},
		"frozen":           {delay: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGateway(&scripted{reply: func(ctx context.Context, _ *order) (*answer, error) {
				if err := after(ctx, c.delay); err != nil {
					return nil, err
				}
				return c.answer, c.err
			}})
			began, tr := time.Now(), g.Begin(t.Context(), revocable())
			_ = tr.Place(t.Context(), 2, placementOf(1))
			tr.Close()
			if took := time.Since(began); tr.WritesEnded() != c.ended || took != min(c.delay, patience) {
				t.Errorf("%s: ended is %t after %s", name, tr.WritesEnded(), took)
			}
			<-time.After(time.Minute)
			if tr.WritesEnded() != c.ended {
				t.Errorf("%s: time changed the verdict", name)
			}
		})
	}
}

func TestAFailingNodeDelaysOneGetAndReturnsAfterAProbe(t *testing.T) {
	for _, reason := range []Reason{ReasonSilent, ReasonNoAnswer, ReasonUnreachable, ReasonDenied, ReasonOff} {
		synctest.Test(t, func(t *testing.T) {
			var healed atomic.Bool
			g := newGateway(&scripted{reply: func(ctx context.Context, _ *order) (*answer, error) {
				if healed.Load() {
					return done()
				} else if reason == ReasonSilent {
					return nil, after(ctx, time.Hour)
				}
				return ending(dc.NonePosted, reason), after(ctx, patience/2)
			}})
			delays := 0
			getEverySecond := func(n int) (err error) {
				for range n {
					began, tr := time.Now(), g.Begin(t.Context(), revocable())
					err = tr.Place(t.Context(), 2, placementOf(1))
					tr.Close()
					if time.Since(began) > 0 {
						delays++
					}
					<-time.After(time.Second)
				}
				return err
			}
			if err := getEverySecond(200); delays != 1 || ReasonOf(err) != ReasonAvoided {
				t.Errorf("%s: %d delays, and then %v", reason, delays, err)
			}
			other := revocable()
			other.Peer.Target++
			tr := g.Begin(t.Context(), other)
			defer tr.Close()
			if tr.Places(2) != (reason != ReasonSilent) || !tr.Places(3) {
				t.Errorf("%s: wrong verdict for another client or node", reason)
			}
			healed.Store(true)
			if err := getEverySecond(20); err != nil {
				t.Errorf("%s: after healing: %v", reason, err)
			}
		})
	}
}

func TestAPathThatPassesOnlyProbesDelaysFewRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failed atomic.Int64
		var healed atomic.Bool
		g := newGateway(&scripted{reply: func(_ context.Context, o *order) (*answer, error) {
			if o.probe || healed.Load() {
				return done()
			}
			failed.Add(1)
			return ending(dc.Reset, ReasonDelivery), nil
		}})
		getFor := func(d time.Duration) (last error) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				tr := g.Begin(t.Context(), revocable())
				last = tr.Place(t.Context(), 2, placementOf(1<<20))
				tr.Close()
			}
			return last
		}
		if err := getFor(time.Minute); err == nil || failed.Load() > 15 {
			t.Errorf("%d of 600 requests met the broken path, and the last got: %v", failed.Load(), err)
		}
		healed.Store(true)
		if err := getFor(maxProbePause + time.Second); err != nil {
			t.Errorf("after healing: %v", err)
		}
	})
}

func TestOrdersQueueAtASaturatedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		tr := newGateway(&scripted{reply: func(ctx context.Context, _ *order) (*answer, error) {
			if calls.Add(1) <= 8 {
				return ending(dc.NonePosted, ReasonBusy), after(ctx, shareWait)
			}
			return ending(dc.Completed, ReasonNone), after(ctx, shareWait)
		}}).Begin(t.Context(), revocable())
		defer tr.Close()
		var wg sync.WaitGroup
		for range 48 {
			wg.Go(func() {
				if err := tr.Place(t.Context(), 2, placementOf(1<<20)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

func TestAStatedRateIsBoundedAndBindsOnlyItsUser(t *testing.T) {
	for mbps, want := range map[int]int{1: 4, 100_000: 12, 400_000: 48, 1<<31 - 1: 54} {
		synctest.Test(t, func(t *testing.T) {
			release := make(chan struct{})
			s := &scripted{reply: func(context.Context, *order) (*answer, error) {
				<-release
				return done()
			}}
			g := newGateway(s)
			var wg sync.WaitGroup
			flood := func(user string, mbps int) (sent int) {
				to, before := revocable(), len(s.orders)
				to.Mbps = mbps
				tr := g.Begin(&fair.Context{Context: t.Context(), Caller: user}, to)
				t.Cleanup(tr.Close)
				for range 200 {
					wg.Go(func() { _ = tr.Place(t.Context(), 2, placementOf(1<<20)) })
				}
				synctest.Wait()
				return len(s.orders) - before
			}
			if first, second := flood("a", mbps), flood("b", 100_000); first != want || second != 12 {
				t.Errorf("%d Mb/s: %d MiB in flight, expected %d; another user has %d", mbps, first, want, second)
			}
			close(release)
			wg.Wait()
		})
	}
}

func sampleInPartition() *order {
	o := sampleBatch(2)
	o.revocable, o.peer.Partition = true, dc.Partition{Subnet: [8]byte{0xfe, 0x80, 7: 1}, PKey: 0x8012}
	return o
}

func TestAnOrderNamesItsPartition(t *testing.T) {
	o := sampleInPartition()
	b := appendOrder(nil, o)
	if b[3] != 5 || b[102] != 0x12 || b[103] != 0x80 || [8]byte(b[188:]) != o.peer.Partition.Subnet {
		t.Errorf("%x is not as documented", b)
	}
	if back, err := parseOrder(b); err != nil || !reflect.DeepEqual(back, o) {
		t.Errorf("read %+v, %v", back, err)
	}
}

func TestADefaultNodeWritesOnlyToRevocableKeys(t *testing.T) {
	r := newRig(t, thisStart)
	r.cfg.RevocableOnly, r.order.revocable = true, true
	r.cfg.Failed = func(f Failure) { t.Errorf("an alarm: %+v", f) }
	for want, change := range map[Reason]func(*order){
		ReasonOff:      func(o *order) { o.revocable = false },
		ReasonAccess:   func(o *order) { o.window.Key ^= 0x100 },
		ReasonNone:     func(o *order) { o.probe, o.window.Key = true, 0 },
		ReasonNoAnswer: func(o *order) { o.probe, o.peer.Target = true, o.peer.Target^0x10000 },
	} {
		if a := r.send(t, change); a.reason != want {
			t.Errorf("%+v, expected %s", a, want)
		}
		r.untouched(t, want.String())
	}
	if a := r.send(t, nil); a.ending != dc.Completed {
		t.Errorf("a revocable key: %+v", a)
	}
}

func TestAStoppedNodeIsCountedAndLeavesThePortToTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow, other, size = 2, 3, 1 << 20
		s := &scripted{reply: func(ctx context.Context, o *order) (*answer, error) {
			if placedBytes(o.placements) == size {
				return ending(dc.Reset, ReasonStopped), after(ctx, patience/2)
			}
			return done()
		}}
		g := newGateway(s)
		began, tr := time.Now(), g.Begin(t.Context(), revocable())
		ctx, giveUp := context.WithCancel(t.Context())
		for range InFlight / size {
			go func() { _ = tr.Place(ctx, slow, placementOf(size)) }()
		}
		synctest.Wait()
		giveUp()
		tr.StopNode(slow)
		tr.StopNode(slow)
		if err := tr.Place(t.Context(), other, placementOf(1)); err != nil || time.Since(began) > 0 {
			t.Errorf("another node: %v after %v", err, time.Since(began))
		}
		<-time.After(patience)
		if tr.Places(slow) || len(s.cancels) != 1 || g.Stats().Failures["hedged"] != InFlight/size {
			t.Errorf("cancelled on %v, and counted %+v", s.cancels, g.Stats())
		}
		tr.Close()
		next := g.Begin(t.Context(), revocable())
		defer next.Close()
		if tr.WritesEnded() || !next.Places(slow) {
			t.Error("the stopped writes count as ended, or the next GET avoids the node")
		}
	})
}
