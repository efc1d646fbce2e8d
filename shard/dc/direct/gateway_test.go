package direct

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/dc"
)

// scripted answers calls as a test says.
type scripted struct {
	mu      sync.Mutex
	reply   func(ctx context.Context, o *order) (*answer, error)
	orders  []*order
	cancels []ident.Node
}

func (s *scripted) Call(ctx context.Context, _ ident.Node, m wire.Method, req []byte) ([]byte, error) {
	o, err := parseOrder(req)
	if err != nil || m != wire.MethodDirectPlace {
		return nil, errors.Join(err, errors.New("unexpected call"))
	}
	s.mu.Lock()
	s.orders = append(s.orders, o)
	s.mu.Unlock()
	a, err := s.reply(ctx, o)
	if err != nil {
		return nil, err
	}
	return appendAnswer(nil, a), nil
}

func (s *scripted) Send(node ident.Node, m wire.Method, msg []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m == wire.MethodDirectCancel && len(msg) == 16 {
		s.cancels = append(s.cancels, node)
	}
	return true
}

func target() Target {
	return Target{Peer: dc.Peer{GID: verbs.GIDFromAddr(netip.MustParseAddr("10.0.0.9")), Global: true, Target: 7}, Window: dc.Window{Addr: 4096, Size: 64 << 20, Key: 1},
		Began: time.Now(), Requester: netip.MustParseAddr("10.0.0.9"), AccessKey: "key"}
}

func placementOf(n uint32) *shard.Placement {
	return &shard.Placement{Read: shard.ReadRequest{Length: shard.MaxPlacement}, Pieces: []shard.Piece{{Len: n}}}
}

var thisStart = ident.ID{1: 1}

func done() (*answer, error) { return &answer{ending: dc.Completed, start: thisStart}, nil }

func after(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return oerr.E("test", oerr.DeadlineExceeded, ctx.Err())
	}
}

// The client is answered when every node has said that nothing is posted any more, or cannot have anything posted.
func TestATransferIsClosedWhenNothingOfItCanBePosted(t *testing.T) {
	broke := oerr.Errorf("test", oerr.Unavailable, "the connection broke")
	for _, c := range []struct {
		name           string
		reply          func(ctx context.Context, o *order) (*answer, error)
		reason         Reason
		placed, closed time.Duration // from the start
	}{
		{"done", func(context.Context, *order) (*answer, error) { return done() }, ReasonNone, 0, 0},
		{"refused", func(context.Context, *order) (*answer, error) {
			return &answer{ending: dc.NonePosted, reason: ReasonBusy, start: thisStart}, nil
		}, ReasonBusy, 0, 0},
		{"reset after a while", func(ctx context.Context, _ *order) (*answer, error) {
			return &answer{ending: dc.Reset, reason: ReasonNoAnswer, start: thisStart}, after(ctx, 600*time.Millisecond)
		}, ReasonNoAnswer, 600 * time.Millisecond, 600 * time.Millisecond},
		{"slow", func(ctx context.Context, _ *order) (*answer, error) {
			return &answer{ending: dc.Completed, start: thisStart}, after(ctx, 1800*time.Millisecond)
		}, ReasonSilent, patience, 1800 * time.Millisecond},
		{"silent", func(ctx context.Context, _ *order) (*answer, error) {
			return nil, after(ctx, time.Hour)
		}, ReasonSilent, patience, Budget + AnswerGrace},
		{"the connection breaks", func(context.Context, *order) (*answer, error) { return nil, broke }, ReasonConnection, 0, Budget + AnswerGrace},
		{"the adapter does not say", func(context.Context, *order) (*answer, error) {
			return &answer{ending: dc.Unknown, reason: ReasonStopped, start: thisStart}, nil
		}, ReasonStopped, 0, Budget + AnswerGrace},
		{"a node of another version", func(context.Context, *order) (*answer, error) {
			return nil, oerr.Errorf("test", oerr.NotImplemented, "method 24 is not known here")
		}, ReasonOff, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGateway(&scripted{reply: c.reply})
			began := time.Now()
			tr := g.Begin(t.Context(), target())
			err := tr.Place(t.Context(), 2, placementOf(1000))
			if ReasonOf(err) != c.reason || time.Since(began) != c.placed {
				t.Errorf("%s: %v after %v, expected %v after %v", c.name, err, time.Since(began), c.reason, c.placed)
			}
			tr.Close()
			if took := time.Since(began); took != c.closed {
				t.Errorf("%s: closed after %v, expected %v", c.name, took, c.closed)
			}
			if st := g.Stats(); c.reason == ReasonNone && (st.Bytes != 1000 || st.Orders != 1 || tr.Placed() != 1000) || c.reason != ReasonNone && st.Failures[c.reason.String()] != 1 {
				t.Errorf("%s: counted %+v", c.name, st)
			}
		})
	}
}

func TestAnOrderIsSentAgainOnceTheNodesClockIsKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scripted{}
		epoch := time.Now().Add(-time.Hour) // of the node's process
		s.reply = func(ctx context.Context, o *order) (*answer, error) {
			a := &answer{ending: dc.Completed, start: thisStart}
			if o.start != thisStart {
				a.ending, a.reason = dc.NonePosted, ReasonClock
			} else if o.clock > time.Since(epoch) {
				t.Errorf("the order says the node's clock shows %v, which shows %v", o.clock, time.Since(epoch))
			}
			a.clock = time.Since(epoch)
			return a, after(ctx, 20*time.Millisecond) // back
		}
		g := newGateway(s)
		tr := g.Begin(t.Context(), target())
		for range 3 {
			if err := tr.Place(t.Context(), 2, placementOf(1)); err != nil {
				t.Error(err)
			}
		}
		tr.Close()
		if len(s.orders) != 4 || !s.orders[0].start.IsZero() {
			t.Errorf("%d orders, expected the first one twice", len(s.orders))
		}
		if late := time.Since(epoch) - s.orders[3].clock; late > 100*time.Millisecond {
			t.Errorf("the node's clock is known %v late", late)
		}
	})
}

func TestOrdersForOneClientArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scripted{}
		var mu sync.Mutex
		now, most := int64(0), int64(0)
		s.reply = func(ctx context.Context, o *order) (*answer, error) {
			mu.Lock()
			now += placedBytes(o.placements)
			most = max(most, now)
			mu.Unlock()
			err := after(ctx, 10*time.Millisecond)
			mu.Lock()
			now -= placedBytes(o.placements)
			mu.Unlock()
			return &answer{ending: dc.Completed, start: thisStart}, err
		}
		g := newGateway(s)
		var wg sync.WaitGroup
		for range 3 { // requests of one client
			tr := g.Begin(t.Context(), target())
			for i := range 20 {
				wg.Go(func() {
					if err := tr.Place(t.Context(), ident.Node(i%4+1), placementOf(700_000)); err != nil {
						t.Error(err)
					}
				})
			}
			defer tr.Close()
		}
		wg.Wait()
		synctest.Wait() // what has been answered is given back
		if most > InFlight || most < InFlight/2 {
			t.Errorf("%d bytes were in flight, expected at most %d", most, InFlight)
		}
		if len(g.pace.mu.by) != 0 {
			t.Error("the client is remembered")
		}
	})
}

func TestNodesAreToldWhenTheRequestEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scripted{reply: func(ctx context.Context, _ *order) (*answer, error) {
			return &answer{ending: dc.Reset, reason: ReasonStopped, start: thisStart}, after(ctx, 50*time.Millisecond)
		}}
		g := newGateway(s)
		ctx, cancel := context.WithCancel(t.Context())
		tr := g.Begin(ctx, target())
		known := make(chan error, 1)
		go func() { known <- tr.Place(ctx, 2, placementOf(1)) }()
		synctest.Wait()
		cancel()
		if r := ReasonOf(<-known); r != ReasonStopped {
			t.Errorf("%v", r)
		}
		synctest.Wait()
		if len(s.cancels) != 1 || s.cancels[0] != 2 {
			t.Errorf("told %v", s.cancels)
		}
		if r := ReasonOf(tr.Place(t.Context(), 3, placementOf(1))); r != ReasonStopped || len(s.orders) != 1 {
			t.Errorf("an order after the end: %v, %d were sent", r, len(s.orders))
		}
		tr.Close()
	})
}

func TestNothingIsOrderedWhenTheRequestIsTooOld(t *testing.T) {
	s := &scripted{reply: func(context.Context, *order) (*answer, error) { return done() }}
	old := target()
	old.Began = time.Now().Add(-dc.PostWindow)
	tr := newGateway(s).Begin(t.Context(), old)
	defer tr.Close()
	if r := ReasonOf(tr.Place(t.Context(), 2, placementOf(1))); r != ReasonLate || len(s.orders) != 0 {
		t.Errorf("%v, and %d orders", r, len(s.orders))
	}
	if tr.Place(t.Context(), 2, &shard.Placement{Read: shard.ReadRequest{Length: 4096}, Pieces: []shard.Piece{{Len: 1, Window: 64 << 20}}}) == nil {
		t.Error("a piece past the window was ordered")
	}
}

func TestAClockIsNeverTakenToBeFurtherOnThanItIs(t *testing.T) {
	var c clock
	const offset = 3 * time.Hour // the node's process is that much older
	if start, _ := c.at(0); !start.IsZero() {
		t.Error("something is known of a node that never answered")
	}
	now := time.Duration(0)
	for i, way := range []time.Duration{300, 5, 900, 20, 1, 700} { // an answer's way back, ms
		now += time.Duration(i*7) * time.Second
		c.learn(thisStart, now+offset, now+way*time.Millisecond)
		for _, later := range []time.Duration{0, time.Second, 20 * time.Second} {
			at := now + way*time.Millisecond + later
			if _, least := c.at(at); least > at+offset || least < at+offset-time.Second {
				t.Errorf("answer %d, %v later: %v, expected at most %v", i, later, least, at+offset)
			}
		}
	}
	if start, _ := c.at(now + sampleLife + sampleEnd + time.Second); !start.IsZero() {
		t.Error("an answer of long ago counts, whatever the clocks have parted by since")
	}
	c.learn(ident.ID{5}, time.Second, now)
	if start, least := c.at(now); start != (ident.ID{5}) || least != time.Second {
		t.Errorf("after a restart: %v, %v", start, least)
	}
}

func TestACancelReachesOrdersBeforeAndAfterIt(t *testing.T) {
	r := newRunning()
	key := transferKey{1, ident.ID{1}}
	before, leave := r.enter(t.Context(), key)
	elsewhere, leaveElse := r.enter(t.Context(), transferKey{2, ident.ID{1}}) // the same id of another gateway
	r.cancel(key)
	after, leaveAfter := r.enter(t.Context(), key)
	if before.Err() == nil || after.Err() == nil || elsewhere.Err() != nil {
		t.Errorf("%v, %v, %v", before.Err(), after.Err(), elsewhere.Err())
	}
	leave()
	leaveAfter()
	leaveElse()
	if len(r.mu.by) != 1 {
		t.Errorf("%d transfers are remembered, expected the cancelled one", len(r.mu.by))
	}
	r.sweepLocked(time.Now().Add(2 * cancelLife))
	if len(r.mu.by) != 0 {
		t.Error("it is remembered for ever")
	}
}

func newGateway(caller wire.Caller) *Gateway {
	return NewGateway(caller, func() int64 { return InFlight }, func() uint32 { return format.Newest })
}
