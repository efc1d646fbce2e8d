package blobtest

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/blob"
	"objstore/blob/clientload"
	"objstore/blob/read"
	"objstore/blob/readlease"
	"objstore/blob/write"
	"objstore/erasure"
	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/ssetest"
	"objstore/internal/test/testwait"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// Bucket is the name of the one bucket.
const Bucket = objecttest.Bucket

// MinPool is the smallest buffer pool that an engine accepts, in bytes.
const MinPool = 32 << 20

// Main runs a package's tests, and fails if they leave a goroutine behind.
func Main(m *testing.M) {
	debug.SetGCPercent(100) // with the GOGC of scripts/test, shards in memory would take gigabytes
	goleak.VerifyTestMain(m)
}

// Harness is an engine over shards in memory and the real state machine of a metadata group.
type Harness struct {
	Layer
	T      testing.TB
	Engine *object.Engine
	Nodes  *shardtest.Cluster
	Pool   *shard.Pool
	Router *objecttest.Router
	Source *objecttest.Source
	KMS    *ssetest.KMS
	Events *EventLog
	Bytes  struct {
		sync.Mutex
		ByPath map[string]int // shard bytes by transport and operation, such as "tcp get"
	}
	Dead sync.Map // ident.Node → bool: the liveness hint
}

// Layer is an engine's blob layer. A test may change its settings while no call is running.
type Layer struct {
	Drives *blob.Drives
	Reader *read.Reader
	Writer *write.Writer
	Leases *readlease.Table
}

// New returns a harness with one node for each shard of p, and spare further ones. Node i has drive
// i.
func New(t testing.TB, p erasure.Profile, spare int, tune ...func(*object.Config)) *Harness {
	return NewWithPool(t, 192<<20, p, spare, tune...)
}

// NewWithPool is New with a buffer pool of size bytes.
func NewWithPool(t testing.TB, size int64, p erasure.Profile, spare int, tune ...func(*object.Config)) *Harness {
	h := &Harness{T: t, Nodes: shardtest.NewCluster(p.N() + spare), Pool: shard.NewPool(size),
		KMS: &ssetest.KMS{}, Events: &EventLog{}}
	h.Bytes.ByPath = map[string]int{}
	h.Source = objecttest.NewSource(p, p.N()+spare)
	h.Router = objecttest.NewRouter(h.Source)
	const long = 10 * time.Second // nothing healthy is given up, however loaded the machine
	cfg := object.Config{
		Node: 1, StartID: ident.New(), MetadataTimeout: long, AdmitTimeout: 2 * long,
		GraceMin: long, GraceCold: long, GraceMax: long, Laggard: long, WriteIdle: 2 * long, LateMax: long,
		HedgeMin: long, HedgeCold: long, HedgeMax: long, ReadTimeout: 2 * long,
	}
	for _, f := range tune {
		f(&cfg)
	}
	engine, err := object.New(cfg, object.Deps{Router: h.Router, Cluster: h.Source, Dialer: h.Nodes,
		Pool: h.Pool, Buckets: NopBuckets{}, KMS: h.KMS, Alive: h.isAlive, CountShard: h.count,
		OnEvent: h.Events.add, Load: new(clientload.Meter)})
	h.Must(err)
	h.Engine = engine
	reader, writer, leases := engine.BlobLayer()
	h.Layer = Layer{Drives: writer.Drives, Reader: reader, Writer: writer, Leases: leases}
	t.Cleanup(h.close)
	return h
}

// DefaultTimeouts gives the engine the time limits of a real node.
func DefaultTimeouts(c *object.Config) { *c = object.Config{Node: c.Node, StartID: c.StartID} }

// ShortTimeouts gives up early on a drive that does not answer. Use it only in simulated time.
func ShortTimeouts(c *object.Config) {
	c.GraceMin = 5 * time.Millisecond
	c.GraceCold = 60 * time.Millisecond
	c.GraceMax = 200 * time.Millisecond
	c.Laggard = 100 * time.Millisecond
	c.LateMax = 300 * time.Millisecond
	c.HedgeMin = 5 * time.Millisecond
	c.HedgeCold = 30 * time.Millisecond
	c.HedgeMax = 200 * time.Millisecond
}

func (h *Harness) isAlive(n ident.Node) bool {
	_, dead := h.Dead.Load(n)
	return !dead
}

func (h *Harness) count(transport, op string, n int, _ time.Duration) {
	h.Bytes.Lock()
	defer h.Bytes.Unlock()
	h.Bytes.ByPath[transport+" "+op] += n
}

// close ends the engine and checks that nothing is left behind.
func (h *Harness) close() {
	h.Nodes.SetFault(nil)
	h.Eventually("no blob in flight and no buffer in use", func() bool { return h.Writer.InFlight() == 0 })
	h.Engine.Close()
	h.Engine.Close()
	h.Eventually("buffers are back", func() bool { return h.Pool.InUse() == 0 })
	h.Eventually("no writer is open", func() bool { return h.Nodes.Writers() == 0 })
	w := h.Writer
	h.Eventually("no upload's memory is admitted", func() bool {
		return w.Slabs.Bulk.Used()+w.Slabs.Small.Used()+w.Inboxes.Used() == 0
	})
	h.Pool.Close()
}

// Eventually polls f until it is true, and fails the test after 10 s.
func (h *Harness) Eventually(what string, f func() bool) {
	h.T.Helper()
	if !testwait.Within(10*time.Second, f) {
		h.T.Fatalf("not within 10 s: %s; %d bytes in use, %d blobs in flight, %d writers",
			what, h.Pool.InUse(), h.Writer.InFlight(), h.Nodes.Writers())
	}
}

// EventLog counts an engine's events.
type EventLog struct {
	mu sync.Mutex
	n  map[blob.EventKind]int
}

func (l *EventLog) add(ev blob.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.n == nil {
		l.n = map[blob.EventKind]int{}
	}
	l.n[ev.Kind]++
}

// Count returns the number of events of one kind.
func (l *EventLog) Count(k blob.EventKind) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.n[k]
}

// NopBuckets accepts every creation and deletion of a bucket, and does nothing.
type NopBuckets struct{}

func (NopBuckets) Create(context.Context, string, string) error { return nil }

// CreateLocked implements object.Buckets.
func (NopBuckets) CreateLocked(context.Context, string, string) error { return nil }

func (NopBuckets) Delete(context.Context, string) error { return nil }

// Must fails the test if err is not nil.
func (h *Harness) Must(err error) {
	h.T.Helper()
	if err != nil {
		h.T.Fatal(err)
	}
}

// ExpectError fails the test unless err is of this kind.
func (h *Harness) ExpectError(kind oerr.Kind, err error) {
	h.T.Helper()
	if !oerr.Is(err, kind) {
		h.T.Fatalf("got %v, want %s", err, kind)
	}
}

// Occupy takes size bytes of a share, in the names of as many users as that needs.
func Occupy(p *fair.Pool, size int64) (release func()) {
	var leases []fair.Lease
	for n := size; size > 0 && n > 0; {
		if l, ok := p.TryAcquire(fmt.Sprint("occupant ", p.Used()), min(n, size)); ok {
			leases, size = append(leases, l), size-l.Size()
		} else {
			n /= 2
		}
	}
	return func() {
		for i := range leases {
			leases[i].Release()
		}
	}
}
