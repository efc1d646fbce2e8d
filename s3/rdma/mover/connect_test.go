package mover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/s3/rdma/rc"
	"objstore/shard/dc"
	shardrc "objstore/shard/rc"
)

const clientAt = "10.0.0.7:40000"

// fakeKeeper says what it was told to, and remembers what it was asked.
type fakeKeeper struct {
	err    error
	order  order
	gid    [16]byte // of the connection's client; zero is clientAt's
	owner  rc.Owner
	side   shardrc.Side
	window dc.Window
}

func (k *fakeKeeper) Connect(_ context.Context, o rc.Owner, p shardrc.Side) (ident.Node, ident.ID, shardrc.Side, error) {
	k.owner, k.side = o, p
	return 3, ident.ID{1}, shardrc.Side{GID: verbs.GIDFromAddr(netip.MustParseAddr("10.0.0.1")), QPN: 9, PSN: 8, MTU: 3, RdAtomic: 4}, k.err
}

func (k *fakeKeeper) Lease(_ context.Context, _ ident.Node, _ ident.ID, o rc.Owner, w dc.Window, _ time.Time) (leased, error) {
	k.owner, k.window = o, w
	gid := k.gid
	if gid == [16]byte{} {
		gid = netip.MustParseAddr("10.0.0.7").As16()
	}
	return leased{order: k.order, gid: gid}, k.err
}

// brokenOrder fails.
type brokenOrder struct{ err error }

func (o brokenOrder) Read([]byte) (int, error)  { return 0, o.err }
func (o brokenOrder) Write([]byte) (int, error) { return 0, o.err }
func (o brokenOrder) Close() error              { return o.err }

func connectionServer(k keeper) (*Server, *[]Event) {
	events := &[]Event{}
	s := New(Rule{}, Deps{Node: func(a netip.Addr) bool { return a == netip.MustParseAddr("10.0.0.1") }, Event: func(e Event) { *events = append(*events, e) }})
	s.keeper = k
	return s, events
}

func connectFrom(s *Server, address string) (rdma.Answer, error) {
	return s.Connect(context.Background(), &rdma.ConnectRequest{Remote: clientAt, AccessKey: "key",
		Side: rdma.Side{GID: netip.MustParseAddr(address).As16(), QPN: 5, PSN: 6, MTU: 4096, RdAtomic: 16}})
}

func connectionTransfer() *rdma.Transfer {
	return &rdma.Transfer{Direction: rdma.Put, Remote: clientAt, AccessKey: "key", Began: time.Now(),
		Token: rdma.Token{Kind: rdma.RC, Node: 3, Conn: ident.ID{1}, Addr: 0x1000, Size: 10, RKey: 77}}
}

func refusalOf(t *testing.T, err error) *rdma.Refusal {
	t.Helper()
	var no *rdma.Refusal
	if !errors.As(err, &no) {
		t.Fatalf("%v, expected a refusal", err)
	}
	return no
}

func TestAConnectionLeadsToTheRequestersMemoryOnly(t *testing.T) {
	k := &fakeKeeper{}
	s, events := connectionServer(k)
	for _, c := range []struct{ address, reason string }{{"10.0.0.8", ReasonAddress}, {"10.0.0.1", ReasonNodeAddress}, {"127.0.0.1", ReasonAddress}} {
		*events = nil
		_, err := connectFrom(s, c.address)
		no := refusalOf(t, err)
		if !no.Denied || no.Reason != c.reason || k.owner != (rc.Owner{}) {
			t.Errorf("%s: %v, denied %v, asked for %+v; expected %s", c.address, no, no.Denied, k.owner, c.reason)
		}
		if e := *events; len(e) != 1 || e[0].Kind != EventDenied || e[0].AccessKey != "key" || e[0].Memory != netip.MustParseAddr(c.address) {
			t.Errorf("%s: events %+v", c.address, e)
		}
	}
	answer, err := connectFrom(s, "10.0.0.7")
	want := rdma.Answer{Node: 3, Conn: ident.ID{1}, Side: rdma.Side{GID: netip.MustParseAddr("10.0.0.1").As16(), QPN: 9, PSN: 8, MTU: 1024, RdAtomic: 4}}
	if err != nil || answer != want {
		t.Errorf("its own: %+v, %v; expected %+v", answer, err, want)
	}
	if k.owner != (rc.Owner{AccessKey: "key", Source: netip.MustParseAddr("10.0.0.7")}) ||
		k.side != (shardrc.Side{GID: verbs.GIDFromAddr(netip.MustParseAddr("10.0.0.7")), QPN: 5, PSN: 6, MTU: 5, RdAtomic: 16}) {
		t.Errorf("asked for %+v by %+v", k.side, k.owner)
	}
}

func TestWhatConnectionsAreRefusedForHasAReason(t *testing.T) {
	for _, c := range []struct {
		err    error
		reason string
		denied bool // of a token
	}{
		{rc.ErrUnknown, ReasonConnection, false}, {rc.ErrOtherNode, ReasonOtherNode, false}, {rc.ErrOwner, ReasonOwner, true},
		{rc.ErrTooMany, ReasonLimit, false}, {shardrc.ErrInUse, ReasonBusy, false}, {dc.ErrBusy, ReasonBusy, false}, {dc.ErrStaging, ReasonStaging, false},
		{dc.ErrUnreachable, ReasonUnreachable, false}, {dc.ErrDown, ReasonPortDown, false}, {dc.ErrLate, ReasonLate, false},
	} {
		s, events := connectionServer(&fakeKeeper{err: fmt.Errorf("wrapped: %w", c.err)})
		_, err := s.Accept(t.Context(), connectionTransfer())
		if no := refusalOf(t, err); no.Reason != c.reason || no.Denied != c.denied || len(*events) == 1 != c.denied {
			t.Errorf("a token, %v: %s, denied %v, events %+v", c.err, no.Reason, no.Denied, *events)
		}
		if c.denied {
			continue
		}
		_, err = connectFrom(s, "10.0.0.7")
		if no := refusalOf(t, err); no.Reason != c.reason || no.Denied {
			t.Errorf("a connection, %v: %s, denied %v", c.err, no.Reason, no.Denied)
		}
	}
	s, _ := connectionServer(nil)
	s.keeper = nil
	_, err := connectFrom(s, "10.0.0.7")
	if no := refusalOf(t, err); no.Reason != rdma.ReasonNoDevice {
		t.Errorf("without an adapter: %v", no)
	}
	_, err = s.Accept(t.Context(), connectionTransfer())
	if no := refusalOf(t, err); no.Reason != rdma.ReasonNoDevice {
		t.Errorf("a token without an adapter: %v", no)
	}
	dcToken := tokenAt("10.0.0.7")
	_, err = s.Accept(t.Context(), &rdma.Transfer{Token: dcToken, Remote: clientAt})
	if no := refusalOf(t, err); no.Reason != rdma.ReasonNoDevice {
		t.Errorf("a DC token without DC: %v", no)
	}
}

func TestKeysThatNameMemoryOverConnectionsThatRefusesAreKeptAway(t *testing.T) {
	k := &fakeKeeper{order: brokenOrder{verbs.StatusRemoteAccess}}
	s, events := connectionServer(k)
	now := time.Now()
	s.deps.Now = func() time.Time { return now }
	for range penaltyErrors {
		m, err := s.Accept(t.Context(), connectionTransfer())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.Read(make([]byte, 1)); err == nil || err == io.EOF {
			t.Fatalf("read: %v", err)
		}
		if err := m.Close(); !errors.Is(err, verbs.StatusRemoteAccess) {
			t.Fatalf("closed with %v", err)
		}
	}
	if k.window != (dc.Window{Addr: 0x1000, Size: 10, Key: 77}) {
		t.Errorf("window %+v", k.window)
	}
	last := (*events)[len(*events)-1]
	if last.Kind != EventPenalty || last.Cause != CauseAccess || last.Memory != netip.MustParseAddr("10.0.0.7") {
		t.Errorf("last event %+v", last)
	}
	_, err := s.Accept(t.Context(), connectionTransfer())
	if no := refusalOf(t, err); no.Reason != ReasonPenalty {
		t.Errorf("a fourth token: %v", no)
	}
	_, err = connectFrom(s, "10.0.0.7")
	if no := refusalOf(t, err); no.Reason != ReasonPenalty {
		t.Errorf("a new connection: %v", no)
	}
}
