package host_test

import (
	"context"
	"errors"
	"testing"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/metadata"
	"objstore/metadata/host"
)

// TestALargeClusterFormsAndServes lets the real controller add every node to group 0 and form the cluster.
func TestALargeClusterFormsAndServes(t *testing.T) {
	testenv.RequireE2E(t)
	nodes := testcluster.SoakSize(48, 128)
	l, closed := newObjects(1, nodes)
	defer closed()
	first := []host.Member{{Replica: host.ReplicaOn(1), Node: 1}}
	if err := errors.Join(l.w.AddNodes(nodes), l.w.Found(0, first), l.w.Settle(30), l.admit(nodes)); err != nil {
		t.Fatal(err)
	}
	g := simGroup0{l}
	if res, err := g.Exec(t.Context(), &cluster.Command{Op: cluster.OpRaiseFormat, RequestID: l.id(), Format: format.Serving}); err != nil || res.Code != 0 {
		t.Fatalf("%+v, %v", res, err)
	}
	controller, err := cluster.NewController(cluster.ControllerConfig{
		BucketDeps: cluster.BucketDeps{Source: g, Spans: g}, Replicas: g, Lister: g, Leading: func() bool { return true }, GroupCount: 1,
		OnEvent: func(e cluster.Event) {
			if e.Err != nil {
				t.Errorf("%s: %s: %v", e.Duty, e.Detail, e.Err)
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	for pass := 0; !l.newest.Formed; pass++ {
		controller.Pass(t.Context())
		if pass > 3*nodes || t.Failed() {
			t.Fatalf("not formed after %d passes: group 0 has %d members", pass, len(l.w.Members(0)))
		}
	}
	if err := l.startServing(); err != nil {
		t.Fatal(err)
	}
	used := map[ident.Drive]bool{}
	for _, pg := range l.newest.PGs {
		for _, d := range pg.Drives {
			used[d] = true
		}
	}
	if len(l.w.Members(0)) != nodes || len(used) != len(l.disks) {
		t.Fatalf("group 0 has %d members; %d of %d drives hold shards", len(l.w.Members(0)), len(used), len(l.disks))
	}
	for l.round = range 2 {
		for range 60 {
			l.Client(0)
			l.w.Quiet()
		}
		if err := l.w.Schedule(); err != nil { // faults, then all invariants
			t.Fatal(err)
		}
	}
	if l.did[didPut] == 0 || l.did[didGet] == 0 {
		t.Fatalf("nothing was served: %s", l.did.String())
	}

	// Every node reads group 0 from time to time, so a read must not cost a message for each node.
	before, reads := l.w.Stats().Messages, 0
	l.w.Read(l.w.Leader(0), 0, func(_ host.Applied, err error) {
		if err == nil {
			reads++
		}
	})
	l.w.Quiet()
	if n := l.w.Stats().Messages - before; reads != 1 || n > 16 {
		t.Errorf("%d reads took %d messages", reads, n)
	}
}

// simGroup0 is what a controller needs, on top of the simulation. Each call runs the world until it is quiet.
type simGroup0 struct{ l *objects }

func (g simGroup0) View() *cluster.View                         { return g.l.newest }
func (g simGroup0) Sync(context.Context) (*cluster.View, error) { return g.l.newest, nil }

func (g simGroup0) Exec(_ context.Context, cmd *cluster.Command) (res cluster.CommandResult, err error) {
	data, err := cmd.Encode()
	if err != nil {
		return res, err
	}
	err = errors.New("no outcome")
	g.l.w.Propose(g.l.w.Leader(0), 0, data, func(a host.Applied, perr error) {
		if err = perr; err == nil {
			res, err = cluster.DecodeResult(a.Data)
		}
	})
	g.l.w.Quiet()
	return res, err
}

func (g simGroup0) Status(_ context.Context, group ident.Group) (host.GroupStatus, error) {
	return g.l.w.Status(g.l.w.Leader(group), group), nil
}

func (g simGroup0) Held(_ context.Context, n ident.Node, group ident.Group) (host.GroupStatus, error) {
	return g.l.w.Status(n, group), nil
}

func (g simGroup0) AddLearner(_ context.Context, group ident.Group, m host.Member) error {
	return g.l.w.Join(group, m)
}

func (g simGroup0) Promote(_ context.Context, group ident.Group, replica uint64) error {
	return g.l.w.Join(group, host.Member{Replica: replica})
}

func (simGroup0) Spans(context.Context, ident.Group) ([]metadata.Span, error) { return nil, nil }

func (simGroup0) Demote(context.Context, ident.Group, uint64) error {
	return oerr.Errorf("sim", oerr.Internal, "a forming cluster demotes no replica")
}

func (simGroup0) Remove(context.Context, ident.Group, uint64) error {
	return oerr.Errorf("sim", oerr.Internal, "a forming cluster removes no replica")
}

func (simGroup0) SpanCommand(context.Context, ident.Group, *metadata.Command) (metadata.Result, error) {
	return metadata.Result{}, oerr.Errorf("sim", oerr.Internal, "a forming cluster has no spans")
}
