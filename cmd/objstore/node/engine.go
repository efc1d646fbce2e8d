package node

import (
	"context"
	"time"

	"objstore/cluster"
	"objstore/cmd/objstore/internal/transport"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/object"
	"objstore/repair"
)

// buckets runs the bucket protocol for the engine.
type buckets struct{ deps cluster.BucketDeps }

func (b buckets) Create(ctx context.Context, name, owner string) error {
	_, err := cluster.CreateBucket(ctx, b.deps, name, owner)
	return err
}

func (b buckets) Delete(ctx context.Context, name string) error {
	return cluster.DeleteBucket(ctx, b.deps, name)
}

func (n *node) bucketDeps() cluster.BucketDeps {
	return cluster.BucketDeps{Source: n.group0, Spans: n.router}
}

func (n *node) startEngine(ctx context.Context) error {
	s := n.cfg.Settings
	inline := s.InlineBytes
	if inline == 0 {
		inline = -1
	}
	e, err := object.New(object.Config{Node: n.self, StartID: n.start, MaxInline: inline, GraceMin: s.PutGrace, HedgeMin: s.HedgeAfter, MetadataTimeout: s.RetryDeadline + 2*time.Second,
		MaxStreams: transport.MaxStreamedUploads},
		object.Deps{Router: n.router, Cluster: n.group0, Dialer: n.transport.Dialer(), Buckets: buckets{n.bucketDeps()},
			Pool: n.transport.ObjectPool(), Alive: n.alive, CountShard: n.metrics.CountShard, OnEvent: n.objectEvent})
	if err != nil {
		return err
	}
	n.engine = e
	n.transport.ServeDisown(e.Disowned)
	n.closing(func() error { e.Close(); return nil })
	cursors := repair.NewFileCursors(func() []string { return repair.WritableFolders(n.store.Status()) })
	n.background(ctx, cursors.Run)
	n.repair = repair.New(repair.Config{Self: n.self, Concurrency: s.RepairConcurrency, CommitAge: s.RepairAge, GarbageGrace: s.GarbageGrace,
		VerifyInterval: s.VerifyInterval, VerifyRate: s.VerifyRateBytes},
		repair.Deps{Router: n.router, Source: n.group0, Dialer: n.transport.Dialer(), Pool: n.transport.RepairPool(), Alive: n.alive,
			Leads: func() []ident.Group { return n.replicas.leads(n.self) }, Disowned: n.transport.Disowned, Count: n.metrics.CountShard,
			Peers: n.client, Cursors: cursors, SpaceShort: func() bool { return e.SawFullDrive() || repair.LowOnSpace(n.store.Status()) },
			Event: func(kind, detail string) {
				n.metrics.Event(kind)
				n.cfg.Log.Warn(kind, "detail", detail)
			}})
	n.repairs.Store(n.repair)
	n.transport.Handle(wire.MethodReadLeases, wire.RoleNode, e.ServeReadLeases)
	n.transport.Handle(wire.MethodRepairStatus, wire.RoleNode, n.repair.ServeStatus)
	return nil
}

// objectEvent counts what the engine reports; what an operator should see once in a while is logged.
func (n *node) objectEvent(e object.Event) {
	n.metrics.Event(e.Kind.String())
	switch e.Kind {
	case object.EventShardBad, object.EventShardFailed, object.EventLeftOrphan:
		if oerr.Is(e.Err, oerr.Unavailable) || oerr.Is(e.Err, oerr.Canceled) {
			return
		}
		n.cfg.Log.Warn("object", "event", e.Kind.String(), "blob", e.Blob, "shard", e.Index, "drive", e.Drive, "error", e.Err)
	}
}
