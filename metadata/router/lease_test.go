package router

import (
	"context"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
)

// leasingLeader leads a group without rows, and counts how its reads were confirmed.
type leasingLeader struct {
	host.API
	holdsLease     bool
	rounds, leased int
}

func (l *leasingLeader) Leader(ident.Group) ident.Node { return 2 }

func (l *leasingLeader) ReadIndex(context.Context, ident.Group) (uint64, error) {
	l.rounds++
	return 9, nil
}

func (l *leasingLeader) LeasedIndex(ident.Group) (uint64, bool) {
	if l.holdsLease {
		l.leased++
	}
	return 9, l.holdsLease
}

// View gives an error that is not retried, so each query is confirmed exactly once.
func (l *leasingLeader) View(ident.Group, func(host.Reader) error) error {
	return oerr.Errorf("test", oerr.NoSuchKey, "no rows")
}

// handlers delivers calls to a router.
type handlers map[wire.Method]wire.Handler

func (h handlers) Call(ctx context.Context, _ ident.Node, m wire.Method, req []byte) ([]byte, error) {
	if h[m] == nil {
		return nil, oerr.Errorf("test", oerr.NotImplemented, "method %d is not known here", m)
	}
	return h[m](ctx, wire.Peer{}, req)
}

func (handlers) Send(ident.Node, wire.Method, []byte) bool { return true }

func TestOnlyClientsReadsUseTheLeaderLease(t *testing.T) {
	bucket := ident.New()
	byName := func(op metadata.QueryOp) func(*Router) error {
		return func(r *Router) error {
			_, err := r.Query(t.Context(), "b", &metadata.Query{Op: op, Key: "k", Max: 1})
			return err
		}
	}
	for name, c := range map[string]struct {
		ask               func(*Router) error
		expired, isLeased bool
	}{
		"a lookup":                 {ask: byName(metadata.QueryGet), isLeased: true},
		"a listing":                {ask: byName(metadata.QueryList), isLeased: true},
		"a lookup after the lease": {ask: byName(metadata.QueryGet), expired: true},
		"a bucket's keys":          {ask: byName(metadata.QueryEncryption)},
		"a lookup by bucket ID": {ask: func(r *Router) error {
			_, err := r.QueryByID(t.Context(), bucket, &metadata.Query{Op: metadata.QueryGet, Key: "k"})
			return err
		}},
		"a lookup by group": {ask: func(r *Router) error {
			_, err := r.GroupQuery(t.Context(), 7, &metadata.Query{Op: metadata.QueryGet, Key: "k"})
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			leader := &leasingLeader{holdsLease: !c.expired}
			source := &source{view: viewWith(bucket, 1)}
			local := New(Deps{Self: 2, Source: source, Replicas: func(ident.Group) []host.API { return []host.API{leader} }})
			served := handlers{}
			local.Serve(func(m wire.Method, _ wire.Role, h wire.Handler) { served[m] = h })
			gateways := []*Router{newRouter(source, served), local}
			for _, gateway := range gateways {
				if err := c.ask(gateway); !oerr.Is(err, oerr.NoSuchKey) {
					t.Fatalf("got %v", err)
				}
			}
			want := [2]int{len(gateways), 0}
			if c.isLeased {
				want = [2]int{0, len(gateways)}
			}
			if got := [2]int{leader.rounds, leader.leased}; got != want {
				t.Errorf("rounds and leased reads: %v, expected %v", got, want)
			}
		})
	}
}

// Release 0.6 asks with wire.MethodQuery whether a node leads a group.
func TestTheLeaderProbeOfTheLastReleaseIsAnswered(t *testing.T) {
	leader, served := &leasingLeader{holdsLease: true}, handlers{}
	New(Deps{Self: 2, Replicas: func(ident.Group) []host.API { return []host.API{leader} }}).
		Serve(func(m wire.Method, _ wire.Role, h wire.Handler) { served[m] = h })
	probe := metadata.Query{Op: metadata.QueryGet, Key: "probe"}
	_, err := served.Call(t.Context(), 2, wire.MethodQuery, probe.Append([]byte{7, 0, 0, 0}))
	if !oerr.Is(err, oerr.NoSuchKey) || leader.rounds != 1 {
		t.Errorf("got %v after %d rounds", err, leader.rounds)
	}
}
