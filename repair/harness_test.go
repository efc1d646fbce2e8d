package repair

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/hex"
	"hash"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/base/medianclock"
	"objstore/internal/ident"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
	"objstore/metadata"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(100) // with the GOGC of scripts/test, shards in memory would take gigabytes
	goleak.VerifyTestMain(m)
}

const testBucket = objecttest.Bucket

var profile22 = erasure.Profile{K: 2, M: 2}

// harness is a worker and an engine over shards in memory and the real state machine of a metadata group, in a bubble
// of fake time.
type harness struct {
	t         *testing.T
	e         *object.Engine
	w         *Worker
	nodes     *shardtest.Cluster
	pool      *shard.Pool // repair's
	puts      *shard.Pool
	router    *objecttest.Router
	pages     *shortPages // router, as the workers see it
	source    *objecttest.Source
	events    eventLog
	start     ident.ID
	dead      sync.Map      // ident.Node → bool: the liveness hint
	setAside  atomic.Uint32 // the drive that the hint calls slow
	elsewhere atomic.Bool   // another node leads the group
	stopped   func()
	patience  time.Duration // that Run may take to end: none in fake time
	// disown answers for the writers; nil asks the engine.
	disown func(ctx context.Context, node ident.Node, w shard.WriterID, blob ident.ID) (bool, error)
}

type options struct {
	profile erasure.Profile
	spare   int // drives beyond those of one blob
	pool    int64
	region  []byte // of the pool; nil: none
	dialer  func(shard.Dialer) shard.Dialer
	stores  shard.Dialer // in the place of memory, for the engine and the worker
	config  func(*Config)
}

// inBubble runs f with a fresh harness; afterwards nothing may be left of it.
func inBubble(t *testing.T, o options, f func(h *harness)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, o)
		defer h.close()
		f(h)
	})
}

func newHarness(t *testing.T, o options) *harness {
	if o.profile.K == 0 {
		o.profile = profile22
	}
	if o.pool == 0 {
		o.pool = 48 << 20
	}
	pool := shard.NewPool(o.pool)
	if o.region != nil {
		pool = shard.NewPoolIn(o.region, o.pool)
	}
	h := &harness{t: t, nodes: shardtest.NewCluster(o.profile.N() + o.spare), pool: pool, puts: shard.NewPool(128 << 20), start: ident.New(), stopped: func() {}}
	h.source = objecttest.NewSource(o.profile, o.profile.N()+o.spare)
	h.source.Edit(func(v *cluster.View) {
		for _, n := range v.Nodes {
			n.StartID = h.start
		}
	})
	h.router = objecttest.NewRouter(h.source)
	h.pages = &shortPages{API: h.router}
	alive := func(n ident.Node) bool { _, dead := h.dead.Load(n); return !dead }
	var err error
	var dialer shard.Dialer = h.nodes
	if o.stores != nil {
		dialer, h.patience = o.stores, time.Minute
	}
	ocfg := object.Config{Node: 1, StartID: h.start, MaxInline: -1}
	if t := h.patience; t > 0 { // in real time nothing healthy is given up, however loaded the machine
		ocfg.GraceMin, ocfg.GraceCold, ocfg.GraceMax, ocfg.Laggard, ocfg.WriteIdle, ocfg.LateMax = t, t, t, t, 2*t, t
		ocfg.HedgeMin, ocfg.HedgeCold, ocfg.HedgeMax, ocfg.ReadTimeout, ocfg.MetadataTimeout, ocfg.AdmitTimeout = t, t, t, 2*t, t, 2*t
	}
	h.e, err = object.New(ocfg,
		object.Deps{Router: h.router, Cluster: h.source, Dialer: dialer, Pool: h.puts, Buckets: nopBuckets{}, Alive: alive,
			Slow: h.isSetAside, CountShard: func(string, string, int, time.Duration) {}, OnEvent: func(blob.Event) {}})
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{Self: 1, Concurrency: 16, CommitAge: 30 * time.Second, GarbageGrace: 15 * time.Minute}
	if o.config != nil {
		o.config(&cfg)
	}
	if o.dialer != nil {
		dialer = o.dialer(dialer)
	}
	h.w = newWorker(cfg, Deps{Router: h.pages, Source: h.source, Dialer: dialer, Pool: h.pool, Leads: h.leads,
		Alive: alive, Count: func(string, string, int, time.Duration) {}, Event: h.events.add,
		DriveHealth: h.e.DriveHealth(), Reencode: h.e.Reencode,
		Disowned: func(ctx context.Context, node ident.Node, by shard.WriterID, blob ident.ID) (bool, error) {
			if h.disown != nil {
				return h.disown(ctx, node, by, blob)
			}
			return h.e.Disowned(by.StartID, by.Put, blob), nil
		}})
	return h
}

// newWorker is New for a node that has room, keeps its cursors in memory and follows its own clock.
func newWorker(cfg Config, deps Deps) *Worker {
	deps.Liveness = func(n ident.Node) (alive, known bool) { return deps.Alive(n), true }
	deps.SpaceShort = func() bool { return false }
	deps.FillPercent = func() int { return 0 }
	deps.FenceDeletes = func(ident.Drive, uint64) error { return errMoveChanged }
	deps.Cursors = memoryCursors()
	deps.DriveHealth = cmp.Or(deps.DriveHealth, new(blob.HealthTable))
	deps.Clock = ownClock(cfg.Self)
	return New(cfg, deps)
}

func memoryCursors() CursorStore { return NewFileCursors(func() []string { return nil }) }

func ownClock(self ident.Node) *medianclock.Clock {
	clock := medianclock.New(self, medianclock.System)
	clock.SetSize(1)
	return clock
}

func (h *harness) leads() []ident.Group {
	if h.elsewhere.Load() {
		return nil
	}
	return []ident.Group{1}
}

// run starts the worker; stop, or the end of the test, ends it.
func (h *harness) run() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); h.w.Run(ctx) }()
	h.stopped = sync.OnceFunc(func() {
		began := time.Now()
		cancel()
		<-done
		if took := time.Since(began); took > h.patience {
			h.t.Errorf("Run took %s to end", took)
		}
	})
}

func (h *harness) stop() { h.stopped() }

func (h *harness) close() {
	h.stop()
	if n := h.pool.InUse(); n != 0 {
		h.t.Errorf("%d bytes of repair's pool are in use", n)
	}
	h.nodes.SetFault(nil)
	h.e.Close()
	if n := h.puts.InUse(); n != 0 {
		h.t.Errorf("%d bytes of the engine's pool are in use", n)
	}
	if n := h.nodes.Writers(); n != 0 {
		h.t.Errorf("%d writers are open", n)
	}
	h.pool.Close()
	h.puts.Close()
}

// pass lets fake time go by.
func pass(d time.Duration) { <-time.After(d); synctest.Wait() }

// within polls f, and returns how long it took to come true.
func (h *harness) within(limit time.Duration, what string, f func() bool) time.Duration {
	h.t.Helper()
	began := time.Now()
	const step = 50 * time.Millisecond
	holds := func() bool {
		synctest.Wait()
		return f()
	}
	if !f() && !testwait.Poll(context.Background(), limit+step, step, holds) {
		h.t.Fatalf("not within %s: %s; %d pending, %d lost, events: %s", limit, what, h.count().Pending, h.count().Lost, h.events.text())
	}
	return time.Since(began)
}

func (h *harness) bucket() ident.ID { return h.source.View().Buckets[testBucket].ID }

func (h *harness) put(key string, size int) []byte {
	h.t.Helper()
	body, err := h.tryPut(key, size)
	if err != nil {
		h.t.Fatalf("put %q: %v", key, err)
	}
	return body
}

func (h *harness) tryPut(key string, size int) ([]byte, error) {
	body := testrand.Bytes(size, len(key), size)
	d := md5.New()
	_, err := h.e.Put(context.Background(), &object.PutRequest{Bucket: testBucket, Key: key, Body: object.Body{Reader: bytes.NewReader(body),
		Length: int64(size), Digests: []hash.Hash{d}, Seal: func() (object.Sealed, error) {
			return object.Sealed{ETag: hex.EncodeToString(d.Sum(nil))}, nil
		}}})
	return body, err
}

func (h *harness) expect(key string, want []byte) {
	h.t.Helper()
	o, err := h.e.OpenParts(context.Background(), testBucket, key, true, metadata.PartSelection{})
	if err != nil {
		h.t.Fatalf("open %q: %v", key, err)
	}
	defer o.Close()
	var got bytes.Buffer
	if err := o.WriteRange(context.Background(), read.Client{Writer: &got}, 0, int64(len(want))); err != nil || !bytes.Equal(got.Bytes(), want) {
		h.t.Fatalf("read %q: %d bytes, expected %d others; %v", key, got.Len(), len(want), err)
	}
}

func (h *harness) version(key string) *metadata.Version {
	h.t.Helper()
	a, err := h.router.Query(context.Background(), testBucket, &metadata.Query{Op: metadata.QueryGet, Key: key})
	if err != nil {
		h.t.Fatal(err)
	}
	return a.Version
}

func (h *harness) blob(key string) *metadata.Blob { h.t.Helper(); return h.version(key).Parts[0].Blob }

func (h *harness) delete(key string) {
	h.t.Helper()
	if _, err := h.e.DeleteVersion(context.Background(), &object.DeleteRequest{Bucket: testBucket, Key: key}); err != nil {
		h.t.Fatal(err)
	}
}

func (h *harness) ref(b *metadata.Blob, i int) shard.Ref {
	return h.w.ref(b, uint8(i), h.w.drive(b, uint8(i)))
}

func (h *harness) mem(b *metadata.Blob, i int) *shardtest.Mem {
	return h.nodes.Node(h.w.drive(b, uint8(i)).Node)
}

// has reports whether the drive of shard i has it as it was committed.
func (h *harness) has(b *metadata.Blob, i int) bool {
	data, crcs := h.mem(b, i).Data(h.ref(b, i))
	return data != nil && shard.Digest(crcs) == b.Digests[i] && shard.CheckBlocks(b.ID, uint8(i), 0, data, crcs) == nil
}

// whole expects all shards of a blob in their places, and no repair row.
func (h *harness) whole(key string) {
	h.t.Helper()
	b := h.blob(key)
	for i := range b.Digests {
		if !h.has(b, i) {
			h.t.Errorf("shard %d of %q is not as it was committed", i, key)
		}
	}
	if b.Missing != 0 {
		h.t.Errorf("missing shards of %q: %#x", key, b.Missing)
	}
}

func (h *harness) count() *metadata.Answer {
	h.t.Helper()
	a, err := h.router.GroupQuery(context.Background(), 1, &metadata.Query{Op: metadata.QueryRepairCount})
	if err != nil {
		h.t.Fatal(err)
	}
	return a
}

func (h *harness) repaired() bool { c := h.count(); return c.Pending+c.Lost == 0 }

func (h *harness) garbage() int {
	h.t.Helper()
	a, err := h.router.GroupQuery(context.Background(), 1, &metadata.Query{Op: metadata.QueryGarbage})
	if err != nil {
		h.t.Fatal(err)
	}
	return len(a.Garbage)
}

// report makes a repair row, as a failed check does.
func (h *harness) report(key string, index int) {
	h.t.Helper()
	v := h.version(key)
	if err := h.w.Report(context.Background(), h.bucket(), []metadata.Report{{Key: key, Version: v.ID, Blob: v.Parts[0].Blob.ID, Index: uint8(index)}}); err != nil {
		h.t.Fatal(err)
	}
}

// write puts a shard on its drive, with these bytes.
func (h *harness) write(b *metadata.Blob, i int, data []byte) {
	h.t.Helper()
	w, err := h.mem(b, i).Create(context.Background(), h.spec(b, i, len(data)))
	if err == nil {
		err = w.Append(context.Background(), nil, data, shard.AppendCRCs(nil, b.ID, uint8(i), 0, data))
	}
	if err == nil {
		_, err = w.Commit(context.Background())
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *harness) spec(b *metadata.Blob, i, length int) shard.Spec {
	return shard.Spec{Ref: h.ref(b, i), K: b.K, M: b.M, CellSize: b.CellSize, Length: uint64(length), BodyLen: uint64(b.Size), Bucket: h.bucket(), Key: "key",
		Writer: shard.WriterID{Node: b.WriterNode, StartID: b.WriterStart, Put: b.WriterPut}, Attempt: 1, Repair: true}
}

type eventLog struct {
	mu  sync.Mutex
	all []string
}

func (l *eventLog) add(kind, detail string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, kind+": "+detail)
}

func (l *eventLog) text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.all, "\n")
}

func (l *eventLog) count(kind string) int { return strings.Count(l.text(), kind+": ") }

type nopBuckets struct{}

func (nopBuckets) Create(context.Context, string, string) error       { return nil }
func (nopBuckets) CreateLocked(context.Context, string, string) error { return nil }
func (nopBuckets) Delete(context.Context, string) error               { return nil }
