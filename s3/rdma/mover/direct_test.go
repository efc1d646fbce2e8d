package mover

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/s3/rdma"
	"objstore/shard"
	"objstore/shard/dc"
	"objstore/shard/dc/direct"
)

// refusing is a cluster of nodes that do not place.
type refusing struct{}

func (refusing) Call(context.Context, ident.Node, wire.Method, []byte) ([]byte, error) {
	return nil, oerr.Errorf("test", oerr.NotImplemented, "not known here")
}

func (refusing) Send(ident.Node, wire.Method, []byte) bool { return true }

// get accepts a GET into the rig's window with direct placement on.
func (r *rig) get(t *testing.T, s *Server) *directGet {
	t.Helper()
	token, err := rdma.ParseToken(r.token)
	if err != nil {
		t.Fatal(err)
	}
	m, err := s.Accept(t.Context(), &rdma.Transfer{Direction: rdma.Get, Token: token, Remote: clientAddress + ":1", AccessKey: "key", Began: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	d, ok := m.(*directGet)
	if !ok {
		t.Fatalf("%T", m)
	}
	return d
}

func directServer(r *rig) *Server {
	return New(Rule{}, Deps{Fabric: r.fabric, Direct: direct.NewGateway(refusing{}, func() int64 { return direct.InFlight }, newestLevel), Node: func(a netip.Addr) bool { return a == netip.MustParseAddr("10.77.0.1") }})
}

func TestAGetThatNodesMayPlaceTakesNothingOfItsOwnBeforeItWrites(t *testing.T) {
	r := need(t)
	s := directServer(r)
	d := r.get(t, s)
	p := &shard.Placement{Read: shard.ReadRequest{Length: 4096}, Pieces: []shard.Piece{{Len: 100}}}
	if err := d.Place(t.Context(), 2, p); direct.ReasonOf(err) != direct.ReasonOff {
		t.Errorf("%v", err)
	}
	if st := r.fabric.Stats(); st.StagedFree != st.StagingBytes {
		t.Errorf("%d bytes of staging memory are held", st.StagingBytes-st.StagedFree)
	}
	clear(r.mem.Bytes())
	for _, x := range []struct {
		at int64
		s  string
	}{{5000, "later"}, {100, "first"}, {105, "and on"}} {
		if err := d.At(x.at); err != nil {
			t.Fatal(err)
		}
		if n, err := d.Write([]byte(x.s)); err != nil || n != len(x.s) {
			t.Fatal(n, err)
		}
	}
	if err := d.Close(); err != nil || d.Close() != nil {
		t.Fatal(err)
	}
	want := make([]byte, regionSize)
	copy(want[windowAt+5000:], "later")
	copy(want[windowAt+100:], "firstand on")
	if !bytes.Equal(want, r.mem.Bytes()[:regionSize]) {
		t.Error("the memory does not hold exactly what was written")
	}
	if st, on := s.DirectStats(); !on || st.None != 1 || st.MovedBytes != 16 || st.PlacedBytes != 0 || st.Orders.Failures["off"] != 1 {
		t.Errorf("counted %+v", st)
	}
	if _, err := d.Write([]byte("x")); err == nil {
		t.Error("a write after the end")
	}
}

func TestAGetThatCannotBeginToWriteIsRefused(t *testing.T) {
	r := need(t)
	token, _ := rdma.ParseToken(r.token)
	_, err := directServer(r).Accept(t.Context(), &rdma.Transfer{Direction: rdma.Get, Token: token,
		Remote: clientAddress + ":1", Began: time.Now().Add(-dc.PostWindow)})
	var no *rdma.Refusal
	if !errors.As(err, &no) || no.Reason != ReasonLate || !no.Overload {
		t.Errorf("%v, expected a refusal", err)
	}
}

func TestOrdersOfOtherNodesAreJudgedByThisNodesOwnRule(t *testing.T) {
	s := directServer(need(t))
	at := func(a string) dc.Peer {
		return dc.Peer{GID: verbs.GIDFromAddr(netip.MustParseAddr(a)), Global: true}
	}
	from := netip.MustParseAddr("10.77.0.2")
	for a, ok := range map[string]bool{"10.77.0.2": true, "10.77.0.3": false, "10.77.0.1": false, "127.0.0.1": false, "224.0.0.1": false} {
		if err := s.Allow(at(a), from); (err == nil) != ok {
			t.Errorf("memory at %s for %s: %v", a, from, err)
		}
	}
	byLID := at("10.77.0.2")
	byLID.Global = false
	if s.Allow(byLID, from) == nil {
		t.Error("memory named by LID")
	}
}

func newestLevel() uint32 { return format.Newest }
