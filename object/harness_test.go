package object

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/hex"
	"hash"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testrand"
	"objstore/metadata"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(100) // with the GOGC of scripts/test, shards in memory would take gigabytes
	goleak.VerifyTestMain(m)
}

const testBucket = objecttest.Bucket

// harness is an engine over shards in memory and the real state machine of a metadata group.
type harness struct {
	t      testing.TB
	e      *Engine
	nodes  *shardtest.Cluster
	pool   *shard.Pool
	router *objecttest.Router
	source *objecttest.Source
	events *eventLog
	bytes  struct {
		sync.Mutex
		m map[string]int
	}
	dead sync.Map // ident.Node → bool: the liveness hint
}

// newHarness has one node with one drive for each shard of p, and spare further ones.
func newHarness(t testing.TB, p erasure.Profile, spare int, tune ...func(*Config)) *harness {
	return newHarnessWithPool(t, 192<<20, p, spare, tune...)
}

// newHarnessWithPool has a buffer pool of size bytes. The format level is the newest; see atLevel.
func newHarnessWithPool(t testing.TB, size int64, p erasure.Profile, spare int, tune ...func(*Config)) *harness {
	h := &harness{t: t, nodes: shardtest.NewCluster(p.N() + spare), pool: shard.NewPool(size), events: &eventLog{}}
	h.bytes.m = map[string]int{}
	h.source = objecttest.NewSource(p, p.N()+spare)
	h.atLevel(format.Newest)
	h.router = objecttest.NewRouter(h.source)
	const patient = 10 * time.Second // nothing healthy is given up, however loaded the machine
	cfg := Config{Node: 1, StartID: ident.New(), GraceMin: patient, GraceCold: patient, GraceMax: patient, Laggard: patient, WriteIdle: 2 * patient,
		LateMax: patient, HedgeMin: patient, HedgeCold: patient, HedgeMax: patient, ReadTimeout: 2 * patient, MetadataTimeout: patient, AdmitTimeout: 2 * patient}
	for _, f := range tune {
		f(&cfg)
	}
	var err error
	h.e, err = New(cfg, Deps{Router: h.router, Cluster: h.source, Dialer: h.nodes, Pool: h.pool, Buckets: nopBuckets{},
		Alive:      func(n ident.Node) bool { _, dead := h.dead.Load(n); return !dead },
		CountShard: h.count, OnEvent: h.events.add})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.close)
	return h
}

// dial replaces the way to the drives. No call may be running.
func (h *harness) dial(d shard.Dialer) { h.e.d.Dialer, h.e.drives.Dialer = d, d }

// inBubble runs f in fake time, in which nothing healthy is given up, however loaded the machine.
func inBubble(t *testing.T, name string, f func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}

// impatient gives up early what does not answer, which on a loaded machine may be something healthy.
func impatient(c *Config) {
	c.GraceMin, c.GraceCold, c.GraceMax, c.Laggard = 5*time.Millisecond, 60*time.Millisecond, 200*time.Millisecond, 100*time.Millisecond
	c.LateMax, c.HedgeMin, c.HedgeCold, c.HedgeMax = 300*time.Millisecond, 5*time.Millisecond, 30*time.Millisecond, 200*time.Millisecond
}

func (h *harness) count(transport, op string, n int, _ time.Duration) {
	h.bytes.Lock()
	defer h.bytes.Unlock()
	h.bytes.m[transport+" "+op] += n
}

// close ends the engine and checks that nothing is left behind.
func (h *harness) close() {
	h.nodes.SetFault(nil)
	h.eventually("no blob in flight and no buffer in use", func() bool { return h.e.InFlight() == 0 })
	h.e.Close()
	h.e.Close()
	h.eventually("buffers are back", func() bool { return h.pool.InUse() == 0 })
	h.eventually("no writer is open", func() bool { return h.nodes.Writers() == 0 })
	w := h.e.writer
	h.eventually("no upload's memory is admitted", func() bool {
		return w.Slabs.Bulk.Used()+w.Slabs.Small.Used()+w.Inboxes.Used() == 0
	})
	h.pool.Close()
}

func (h *harness) eventually(what string, f func() bool) {
	h.t.Helper()
	deadline := time.Now().Add(10 * time.Second)
	for !f() {
		if time.Now().After(deadline) {
			h.t.Fatalf("not within 10 s: %s; %d bytes in use, %d blobs in flight, %d writers", what, h.pool.InUse(), h.e.InFlight(), h.nodes.Writers())
		}
		<-time.After(time.Millisecond)
	}
}

func (h *harness) put(key string, body []byte) PutResult {
	h.t.Helper()
	res, err := h.e.Put(h.t.Context(), h.request(key, body))
	if err != nil {
		h.t.Fatalf("put of %d bytes: %v", len(body), err)
	}
	return res
}

func (h *harness) request(key string, body []byte) *PutRequest {
	return &PutRequest{Bucket: testBucket, Key: key, Body: bodyOf(body)}
}

// bodyOf is a body with an MD5 ETag, as the edge makes it.
func bodyOf(b []byte) Body {
	d := md5.New()
	return Body{Reader: bytes.NewReader(b), Length: int64(len(b)), Digests: []hash.Hash{d},
		Seal: func() (Sealed, error) { return Sealed{ETag: hex.EncodeToString(d.Sum(nil))}, nil }}
}

func etagOf(b []byte) string { s := md5.Sum(b); return hex.EncodeToString(s[:]) }

func (h *harness) open(key string) *Object {
	h.t.Helper()
	o, err := h.e.Open(h.t.Context(), testBucket, key, true)
	if err != nil {
		h.t.Fatalf("open %q: %v", key, err)
	}
	return o
}

func (h *harness) read(key string, off, n int64) ([]byte, error) {
	h.t.Helper()
	b := bytes.NewBuffer(make([]byte, 0, max(0, min(n, 64<<20))))
	err := h.open(key).WriteRange(h.t.Context(), b, off, n)
	return b.Bytes(), err
}

// expect reads a whole object back.
func (h *harness) expect(key string, want []byte) {
	h.t.Helper()
	got, err := h.read(key, 0, int64(len(want)))
	if err != nil {
		h.t.Fatalf("read %q of %d bytes: %v", key, len(want), err)
	}
	if !bytes.Equal(got, want) {
		h.t.Fatalf("read %q: %d bytes came back wrong (expected %d)", key, len(got), len(want))
	}
}

func (h *harness) expectNoKey(key string) {
	h.t.Helper()
	if _, err := h.e.Open(h.t.Context(), testBucket, key, true); !oerr.Is(err, oerr.NoSuchKey) {
		h.t.Fatalf("open %q: %v, expected %s", key, err, oerr.NoSuchKey)
	}
}

// blob returns the blob of a single-part object, as the group has it now.
func (h *harness) blob(key string) *metadata.Blob {
	h.t.Helper()
	o := h.open(key)
	defer o.Close()
	return o.Parts[0].Blob
}

// ref names one shard of a blob.
func (h *harness) ref(b *metadata.Blob, i int) shard.Ref {
	v := h.source.View()
	d := v.PGs[b.PG].Drives[i]
	return shard.Ref{Drive: d, Incarnation: v.Drives[d].Incarnation, Epoch: v.Epoch, Blob: b.ID, Index: uint8(i)}
}

func (h *harness) mem(b *metadata.Blob, i int) *shardtest.Mem {
	return h.nodes.Node(h.source.View().Drives[h.ref(b, i).Drive].Node)
}

// pending is the number of repair rows.
func (h *harness) pending() int64 {
	ans, err := h.router.GroupQuery(h.t.Context(), 1, &metadata.Query{Op: metadata.QueryRepairCount})
	if err != nil {
		h.t.Fatal(err)
	}
	return ans.Pending
}

func randomBody(seed uint64, n int) []byte {
	return testrand.Bytes(n, seed, n)
}

type eventLog struct {
	mu sync.Mutex
	n  map[EventKind]int
}

func (l *eventLog) add(ev Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.n == nil {
		l.n = map[EventKind]int{}
	}
	l.n[ev.Kind]++
}

func (l *eventLog) count(k EventKind) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.n[k]
}

type nopBuckets struct{}

func (nopBuckets) Create(context.Context, string, string) error { return nil }
func (nopBuckets) Delete(context.Context, string) error         { return nil }
