package rc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/s3/rdma"
	"objstore/shard/dc"
	"objstore/shard/rc"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const self = ident.Node(3)

// fakeLink is a connection in memory.
type fakeLink struct {
	once  sync.Once
	ended chan struct{}
	why   error
	refus error // of begin
	began int
	err   error // of the transfers' Close
}

func (l *fakeLink) begin(context.Context, dc.Window, time.Time) (Transfer, error) {
	if l.refus != nil {
		return nil, l.refus
	}
	l.began++
	return fakeTransfer{err: l.err}, nil
}

func (l *fakeLink) Probe(context.Context, dc.Window) error { return nil }

func (l *fakeLink) Retire(why error) {
	l.once.Do(func() {
		l.why = why
		close(l.ended)
	})
}

func (l *fakeLink) Ended() <-chan struct{} { return l.ended }

type fakeTransfer struct {
	Transfer // unused methods
	err      error
}

func (fakeTransfer) Read([]byte) (int, error)    { return 0, io.EOF }
func (fakeTransfer) Write(p []byte) (int, error) { return len(p), nil }
func (t fakeTransfer) Close() error              { return t.err }

// world is Connections over fake links, with a clock of its own.
type world struct {
	*Connections
	t     *testing.T
	mu    sync.Mutex
	now   time.Time
	links []*fakeLink
	fail  error
}

// The limits of a world.
const maxAll, maxOfKey = DefaultLimit, DefaultLimit / 4 * 3

func newWorld(t *testing.T) *world {
	w := &world{t: t, now: time.Unix(1_000_000, 0)}
	w.Connections = newConnections(t.Context(), self, maxAll, func(_ context.Context, p rc.Side) (link, rc.Side, error) {
		if w.fail != nil {
			return nil, rc.Side{}, w.fail
		}
		l := &fakeLink{ended: make(chan struct{})}
		w.links = append(w.links, l)
		return l, rc.Side{QPN: p.QPN + 1}, nil
	}, func() time.Time {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.now
	})
	t.Cleanup(func() {
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	return w
}

func (w *world) pass(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now = w.now.Add(d)
}

func (w *world) connect(o Owner) (ident.ID, *fakeLink) {
	w.t.Helper()
	node, id, side, err := w.Connect(w.t.Context(), o, rc.Side{GID: [16]byte{15: 9}, QPN: 7})
	if err != nil || node != self || id.IsZero() || side.QPN != 8 {
		w.t.Fatalf("node %d, %s, %+v, %v", node, id, side, err)
	}
	return id, w.links[len(w.links)-1]
}

func (w *world) lease(node ident.Node, id ident.ID, o Owner) (*Lease, error) {
	return w.Lease(w.t.Context(), node, id, o, dc.Window{Size: 1}, w.now)
}

func owner(key, source string) Owner { return Owner{key, netip.MustParseAddr(source)} }

// gone waits until a connection is off the list: that happens on a goroutine.
func (w *world) gone(id ident.ID) {
	w.t.Helper()
	testwait.Until(w.t, "the connection is off the list", func() bool {
		w.Connections.mu.Lock()
		defer w.Connections.mu.Unlock()
		_, there := w.Connections.mu.by[id]
		return !there
	})
}

func TestAConnectionIsForTheKeyAndAddressThatAskedForIt(t *testing.T) {
	w := newWorld(t)
	o := owner("key", "10.0.0.2")
	id, l := w.connect(o)
	for _, c := range []struct {
		name string
		node ident.Node
		id   ident.ID
		o    Owner
		want error
	}{
		{"its own", self, id, o, nil},
		{"another key", self, id, owner("other", "10.0.0.2"), ErrOwner},
		{"another address", self, id, owner("key", "10.0.0.3"), ErrOwner},
		{"another node", self + 1, id, o, ErrOtherNode},
		{"a connection that never was", self, ident.New(), o, ErrUnknown},
	} {
		lease, err := w.lease(c.node, c.id, c.o)
		if !errors.Is(err, c.want) || (lease == nil) != (c.want != nil) {
			t.Errorf("%s: %v, %v; expected %v", c.name, lease, err, c.want)
		}
		if lease != nil {
			if lease.GID != [16]byte{15: 9} {
				t.Errorf("%s: GID %x", c.name, lease.GID)
			}
			if err := lease.Close(); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		}
	}
	if l.began != 1 {
		t.Errorf("%d transfers were begun, expected 1", l.began)
	}
	l.Retire(errors.New("failed"))
	w.gone(id)
	if _, err := w.lease(self, id, o); !errors.Is(err, ErrUnknown) {
		t.Errorf("after it ended: %v", err)
	}
}

func TestAnIdleConnectionIsEnded(t *testing.T) {
	w := newWorld(t)
	o := owner("key", "10.0.0.2")
	id, l := w.connect(o)
	w.pass(rdma.ConnectionIdle - time.Second)
	lease, err := w.lease(self, id, o)
	if err != nil {
		t.Fatal(err)
	}
	w.pass(2 * rdma.ConnectionIdle) // in a transfer it is not idle
	w.endIdle()
	if l.why != nil {
		t.Fatalf("it was ended in a transfer: %v", l.why)
	}
	for range 2 { // closing twice counts once
		if err := lease.Close(); err != nil {
			t.Fatal(err)
		}
	}
	w.pass(rdma.ConnectionIdle - time.Nanosecond)
	w.endIdle()
	if l.why != nil {
		t.Fatalf("it was ended before its time: %v", l.why)
	}
	w.pass(time.Nanosecond)
	if _, err := w.lease(self, id, o); !errors.Is(err, ErrUnknown) {
		t.Errorf("not swept yet, and too old: %v", err)
	}
	w.endIdle()
	if !errors.Is(l.why, errIdle) {
		t.Errorf("it was ended with %v", l.why)
	}
	w.gone(id)
}

func TestAtItsLimitAKeysEldestConnectionGivesWay(t *testing.T) {
	w := newWorld(t)
	var ids []ident.ID
	for range maxOfKey {
		id, _ := w.connect(owner("key", "10.0.0.2"))
		ids = append(ids, id)
		w.pass(time.Millisecond)
	}
	held, err := w.lease(self, ids[0], owner("key", "10.0.0.2")) // the eldest is in use
	if err != nil {
		t.Fatal(err)
	}
	w.connect(owner("key", "10.0.0.2"))
	w.gone(ids[1])
	if why := w.links[1].why; !errors.Is(why, errRoom) {
		t.Errorf("the second was ended with %v", why)
	}
	if w.links[0].why != nil || w.links[2].why != nil {
		t.Errorf("the first was ended with %v, the third with %v", w.links[0].why, w.links[2].why)
	}
	for i := range maxAll - maxOfKey { // other keys have room, up to the limit of all
		w.connect(owner(fmt.Sprintf("other%d", i), "10.0.0.3"))
	}
	if _, _, _, err := w.Connect(t.Context(), owner("third", "10.0.0.4"), rc.Side{}); !errors.Is(err, ErrTooMany) {
		t.Errorf("one more than all: %v", err)
	}
	if err := held.Close(); err != nil {
		t.Error(err)
	}
}

func TestAUsersSessionsShareItsConnections(t *testing.T) {
	w := newWorld(t)
	ctx := &fair.Context{Context: t.Context(), Caller: "greedy"}
	for i := range maxAll {
		if _, _, _, err := w.Connect(ctx, owner(fmt.Sprint("session", i), "10.0.0.2"), rc.Side{}); err != nil {
			t.Fatal(err)
		}
	}
	if used := w.places.Used(); used != maxOfKey {
		t.Errorf("one user has %d connections, want %d", used, maxOfKey)
	}
	id, l := w.connect(owner("other", "10.0.0.2"))
	l.Retire(errIdle)
	w.gone(id)
	if used := w.places.Used(); used != maxOfKey {
		t.Errorf("%d places are taken after the other user has left, want %d", used, maxOfKey)
	}
}

func TestAConnectionThatIsNotMadeTakesNoRoom(t *testing.T) {
	w := newWorld(t)
	w.fail = dc.ErrUnreachable
	for range maxAll + 1 {
		if _, _, _, err := w.Connect(t.Context(), owner("key", "10.0.0.2"), rc.Side{}); !errors.Is(err, dc.ErrUnreachable) {
			t.Fatal(err)
		}
	}
	w.fail = nil
	w.connect(owner("key", "10.0.0.2"))
}

func TestATransferThatCannotBeginLeavesTheConnectionUnused(t *testing.T) {
	w := newWorld(t)
	o := owner("key", "10.0.0.2")
	id, l := w.connect(o)
	l.refus = dc.ErrStaging
	if _, err := w.lease(self, id, o); !errors.Is(err, dc.ErrStaging) {
		t.Fatal(err)
	}
	l.refus = rc.ErrGone
	if _, err := w.lease(self, id, o); !errors.Is(err, ErrUnknown) {
		t.Errorf("over one that has just ended: %v", err)
	}
	w.pass(rdma.ConnectionIdle)
	w.endIdle()
	if !errors.Is(l.why, errIdle) {
		t.Errorf("it counts as used: %v", l.why)
	}
}

func TestAGetOfNothingTouchesNothing(t *testing.T) {
	w := newWorld(t)
	o := owner("key", "10.0.0.2")
	id, l := w.connect(o)
	lease, err := w.Lease(t.Context(), self, id, o, dc.Window{}, w.now)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lease.Write([]byte{1}); !errors.Is(err, dc.ErrWindow) {
		t.Errorf("a byte into no window: %v", err)
	}
	if n, err := lease.Read(make([]byte, 1)); n != 0 || err != io.EOF {
		t.Errorf("a byte out of no window: %d, %v", n, err)
	}
	if err := lease.Close(); err != nil || l.began != 0 {
		t.Errorf("%v, %d transfers", err, l.began)
	}
}

func TestCloseEndsConnectionsAndRefusesNewOnes(t *testing.T) {
	w := newWorld(t)
	_, l := w.connect(owner("key", "10.0.0.2"))
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if l.why == nil {
		t.Error("a connection outlived it")
	}
	if _, _, _, err := w.Connect(t.Context(), owner("key", "10.0.0.2"), rc.Side{}); !errors.Is(err, dc.ErrDown) {
		t.Errorf("a new one: %v", err)
	}
}
