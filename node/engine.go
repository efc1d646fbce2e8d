package node

import (
	"context"
	"time"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/router"
	"objstore/node/internal/health/traffic"
	"objstore/node/internal/network/transport"
	"objstore/object"
	"objstore/repair"
)

const controllerInterval = 250 * time.Millisecond // each pass makes one membership change per group

// buckets runs the bucket protocol for the engine.
type buckets struct{ deps cluster.BucketDeps }

func (b buckets) Create(ctx context.Context, name, owner string) error {
	_, err := cluster.CreateBucket(ctx, b.deps, name, owner)
	return err
}

func (b buckets) CreateLocked(ctx context.Context, name, owner string) error {
	_, err := cluster.CreateLockedBucket(ctx, b.deps, name, owner)
	return err
}

func (b buckets) Delete(ctx context.Context, name string) error {
	return cluster.DeleteBucket(ctx, b.deps, name)
}

// spanLister implements cluster.SpanLister.
type spanLister struct{ router *router.Router }

func (l spanLister) Spans(ctx context.Context, g ident.Group) ([]metadata.Span, error) {
	a, err := l.router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QuerySpans, Max: metadata.MaxListKeys})
	if err != nil {
		return nil, err
	}
	return a.Spans, nil
}

func (s *storage) bucketDeps() cluster.BucketDeps {
	return cluster.BucketDeps{Source: s.group0, Spans: s.router}
}

// meteredDialer returns a dialer that counts shard bytes per peer.
func (s *storage) meteredDialer(ports *ports) traffic.Dialer {
	return traffic.Dialer{Dialer: s.transport.Dialer(), Meter: ports.metrics.Meter()}
}

func newEngine(cfg Config, ports *ports, s *storage, keys sse.KMS, confirmed func(time.Duration) bool,
	slow func(ident.Node, ident.Drive) bool) (*object.Engine, error) {
	set := cfg.Settings
	inline := set.InlineBytes
	if inline == 0 {
		inline = -1
	}
	onEvent := func(e blob.Event) {
		ports.metrics.Event(e.Kind.String())
		notable := e.Kind == blob.EventShardBad || e.Kind == blob.EventShardFailed || e.Kind == blob.EventLeftOrphan
		if notable && !oerr.Is(e.Err, oerr.Unavailable) && !oerr.Is(e.Err, oerr.Canceled) {
			cfg.Log.Warn("object", "event", e.Kind.String(), "blob", e.Blob, "shard", e.Index, "drive", e.Drive, "error", e.Err)
		}
	}
	hint := s.liveness()
	responsive := func(id ident.Node) bool { return hint.Alive(id) && !s.router.Silent(id) && !hint.losesData(id) }
	engine, err := object.New(object.Config{Node: s.id.Node.ID, StartID: s.id.Node.StartID, MaxInline: inline, GraceMin: set.PutGrace, HedgeMin: set.HedgeAfter,
		MetadataTimeout: set.RetryDeadline + 2*time.Second, MaxStreams: transport.MaxStreamedUploads, CacheBytes: set.GetCacheBytes,
		KeyCacheTime: set.KMSCacheTime, ChangeLogBytes: set.ChangeLogBytes},
		object.Deps{Router: s.router, Cluster: s.group0, Dialer: s.meteredDialer(ports), Buckets: buckets{s.bucketDeps()}, KMS: keys, Load: &s.load,
			Pool: s.transport.ObjectPool(), Alive: responsive, Slow: slow, CountShard: ports.metrics.CountShard, OnEvent: onEvent, ViewConfirmed: confirmed})
	if err != nil {
		return nil, err
	}
	ports.registry.MustRegister(cacheCollectors(engine.CacheStats)...)
	return engine, nil
}

func newRepair(cfg Config, ports *ports, s *storage, engine *object.Engine, cursors *repair.FileCursors) *repair.Worker {
	set := cfg.Settings
	w := repair.New(repair.Config{Self: s.id.Node.ID, Concurrency: set.RepairConcurrency, CommitAge: set.RepairAge, GarbageGrace: set.GarbageGrace,
		VerifyInterval: set.VerifyInterval, VerifyRate: set.VerifyRateBytes, MoveRate: set.MoveRateBytes,
		ReencodeBytes:     s.transport.ObjectPool().Budget() / 16, // with parity, about a quarter of the slabs
		LifecycleInterval: set.LifecycleInterval, LifecycleDay: set.LifecycleDay},
		repair.Deps{Router: s.router, Source: s.group0, Dialer: s.meteredDialer(ports), Pool: s.transport.RepairPool(), Alive: s.liveness().Alive,
			Leads: s.hosts.Leads, Disowned: s.transport.Disowned, Count: ports.metrics.CountShard, Peers: s.transport.Client(), Cursors: cursors,
			FenceDeletes: s.shards.FenceDeletes, ClientLoad: s.load.Load, LocalDrives: s.shards.Status,
			Liveness:    s.liveness().Running,
			Reencode:    engine.Reencode,
			Clock:       s.hosts.Clock(),
			DriveHealth: engine.DriveHealth(),
			FillPercent: func() int { return repair.FillPercent(s.group0.View(), s.shards.Status()) },
			SpaceShort:  func() bool { return engine.SawFullDrive() || repair.LowOnSpace(s.shards.Status()) },
			Event: func(kind, detail string) {
				ports.metrics.Event(kind)
				cfg.Log.Warn(kind, "detail", detail)
			}})
	ports.registry.MustRegister(newLifecycleCollector(w.LifecycleStats, bucketLabel(cfg.Settings)))
	return w
}

func newController(cfg Config, ports *ports, s *storage) (*cluster.Controller, error) {
	return cluster.NewController(cluster.ControllerConfig{BucketDeps: s.bucketDeps(), Replicas: s.changer, Lister: spanLister{s.router},
		Leading: s.hosts.LeadsConfig, Alive: s.liveness().Alive, GroupCount: cfg.Settings.MetaGroups, Interval: controllerInterval,
		OnEvent: func(e cluster.Event) {
			ports.metrics.Event("controller_" + e.Duty)
			if e.Err != nil {
				cfg.Log.Debug("cluster maintenance task failed; retrying", "duty", e.Duty, "detail", e.Detail, "error", e.Err)
				return
			}
			cfg.Log.Info("cluster maintenance task finished", "duty", e.Duty, "detail", e.Detail)
		}})
}
