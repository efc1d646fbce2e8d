package mover

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"objstore/internal/verbs/double"
	"objstore/s3/rdma"
	"objstore/shard/dc"
)

// promisedGet accepts a GET into the rig's window whose client promises to revoke its key.
func (r *rig) promisedGet(t *testing.T, s *Server, change func(*rdma.Transfer)) rdma.Mover {
	t.Helper()
	token, err := rdma.ParseToken(r.token)
	if err != nil {
		t.Fatal(err)
	}
	get := rdma.Transfer{Direction: rdma.Get, Token: token, Remote: clientAddress + ":1",
		Began: time.Now(), Promise: rdma.Promise{Revocable: true}}
	change(&get)
	m, err := s.Accept(t.Context(), &get)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestARevokedKeyIsNoFailureButAGuessedOneIs(t *testing.T) {
	r := need(t)
	for _, c := range []struct {
		name, fault string
		left        bool
		failures    int
	}{
		{"revoked before the closing READ", "error read 10 1", false, 0},
		{"again, so the READ was not given up", "error read 10 1", false, 0},
		{"revoked after closing the connection", "error write 10 1", true, 0},
		{"never valid", "error write 10 1", false, 1},
		{"valid", "", false, 0},
	} {
		s, failures := directServer(r), 0
		s.deps.Event = func(Event) { failures++ }
		if err := double.SetFaults(r.dir, c.fault); err != nil {
			t.Fatal(err)
		}
		d := r.promisedGet(t, s, func(*rdma.Transfer) {}).(*directGet)
		if c.left {
			d.confirm = func() error { return dc.ErrStopped }
		}
		_, err := d.Write([]byte("x"))
		err = errors.Join(err, d.Close())
		if valid := c.fault == ""; (err == nil) != valid || d.WritesEnded() != valid || failures != c.failures {
			t.Errorf("%s: %v, %d failures, ended: %t", c.name, err, failures, d.WritesEnded())
		}
	}
}

func TestAPromiseThroughAProxyAllowsNoPlacement(t *testing.T) {
	r := need(t)
	s := directServer(r)
	s.deps.RevocableOnly = true
	s.rule = Rule{Network: true, Networks: []netip.Prefix{netip.MustParsePrefix(clientAddress + "/32")}}
	for _, proxied := range []bool{false, true} {
		m := r.promisedGet(t, s, func(get *rdma.Transfer) { get.Proxied = proxied })
		if _, places := m.(*directGet); m.Close() != nil || places == proxied {
			t.Errorf("proxied %t: %T", proxied, m)
		}
	}
}

func TestWaitingInVainIsCountedAsBusy(t *testing.T) {
	for err, want := range map[error]Cause{dc.ErrBusy: CauseBusy, dc.ErrStaging: CauseBusy, dc.ErrLate: CauseLate} {
		if got := causeOf(errors.Join(err, dc.ErrLate)); got != want {
			t.Errorf("%v: %s, expected %s", err, got, want)
		}
	}
}

func TestAClosedConnectionExcusesAnAccessErrorBeforeTheHTTPServerNotices(t *testing.T) {
	now := time.Now()
	for _, closed := range []error{nil, dc.ErrStopped} {
		m := transfer{s: &Server{}, t: rdma.Transfer{Began: now}, confirm: func() error { return closed }}
		m.s.deps.Now = func() time.Time { return now }
		if counted := m.badToken(CauseAccess); counted != (closed == nil) {
			t.Errorf("the connection reports %v; counted: %t", closed, counted)
		}
	}
}
