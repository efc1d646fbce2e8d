package object

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"objstore/blob"
	"objstore/blob/clientload"
	"objstore/blob/read"
	"objstore/blob/readlease"
	"objstore/blob/write"
	"objstore/cluster"
	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/router"
	"objstore/shard"
)

// Config is what a gateway process is told. A zero duration or count takes its default; all defaults are starting
// values.
type Config struct {
	Node    ident.Node // this node; its own shards are preferred where there is a choice
	StartID ident.ID   // random for each process start; stands in each shard's header

	MaxInline int64 // bytes; bodies up to this live in the metadata row. Default and maximum metadata.MaxInline; -1 is none

	GraceMin  time.Duration // wait for a drive at least this long after its shard was sent, once a quorum has it; 20 ms
	GraceMax  time.Duration // and at most this long; 2 s
	GraceCold time.Duration // for a drive whose latency is not known yet; 250 ms
	Laggard   time.Duration // a stream that alone holds a put up for this long is given up; 1 s
	WriteIdle time.Duration // limit of each append and commit; 10 s
	LateMax   time.Duration // streams open at the commit stay open for this long; 10 s
	LateCount int           // shards that may be late at one time; 256

	HedgeMin    time.Duration // a read is late after at least this long; 20 ms
	HedgeMax    time.Duration // and after this long whatever the drive's record, within the budget of hedges; 1 s
	HedgeCold   time.Duration // for a drive whose latency is not known yet; 100 ms
	ReadTimeout time.Duration // for a window whose drives answer nobody; busy ones get AdmitTimeout more; 5 s, or twice HedgeMin if more

	MetadataTimeout time.Duration // for each command or query, retries included; 12 s: the router gives up after 10
	AdmitTimeout    time.Duration // wait for buffer memory before Busy; 30 s

	HeadTime   time.Duration // an upload that fills its first narrow slab within this time may have ordinary ones; 250 ms
	SlabTime   time.Duration // one that has such a slab and sends nothing for this long fails if others wait; 5 s
	WindowTime time.Duration // what a PacedWriter has not taken of a window after this time is read again later; 1 s

	// MaxStreams limits the puts of more than one slab that hold a connection to each of their nodes. Slow ones hold none
	// while they wait for their clients. Zero or less leaves the limit to buffer memory.
	MaxStreams int

	// CacheBytes limits the read memory that keeps hot data between reads. With zero or less, nothing is kept
	// and concurrent reads share no fetches.
	CacheBytes int64

	// KeyCacheTime is how long an unwrapped bucket key is used without asking the KMS; 5 min.
	KeyCacheTime time.Duration

	// ChangeLogBytes limits the change log of a bucket that gets a subscriber through this engine.
	// Zero keeps the bucket's limit, which is metadata.DefaultLogLimit at first.
	ChangeLogBytes int64
}

const minPool = 32 << 20 // bytes

// withDefaults fills in what is zero.
func (c Config) withDefaults() Config {
	c.GraceMin = cmp.Or(c.GraceMin, write.DefaultGraceMin)
	c.GraceMax = cmp.Or(c.GraceMax, 2*time.Second)
	c.GraceCold = cmp.Or(c.GraceCold, 250*time.Millisecond)
	c.Laggard = cmp.Or(c.Laggard, time.Second)
	c.WriteIdle = cmp.Or(c.WriteIdle, 10*time.Second)
	c.LateMax = cmp.Or(c.LateMax, 10*time.Second)
	c.HedgeMin = cmp.Or(c.HedgeMin, 20*time.Millisecond)
	c.HedgeMax = cmp.Or(c.HedgeMax, time.Second)
	c.HedgeCold = cmp.Or(c.HedgeCold, 100*time.Millisecond)
	c.ReadTimeout = cmp.Or(c.ReadTimeout, max(5*time.Second, 2*c.HedgeMin))
	c.MetadataTimeout = cmp.Or(c.MetadataTimeout, 12*time.Second)
	c.AdmitTimeout = cmp.Or(c.AdmitTimeout, 30*time.Second)
	c.HeadTime = cmp.Or(c.HeadTime, 250*time.Millisecond)
	c.SlabTime = cmp.Or(c.SlabTime, 5*time.Second)
	c.WindowTime = cmp.Or(c.WindowTime, time.Second)
	c.KeyCacheTime = cmp.Or(c.KeyCacheTime, 5*time.Minute)
	c.LateCount = cmp.Or(c.LateCount, 256)
	switch {
	case c.MaxInline == 0:
		c.MaxInline = metadata.MaxInline
	case c.MaxInline < 0:
		c.MaxInline = 0
	}
	return c
}

// Validate returns every problem at once.
func (c Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("object: "+format, args...)) }
	if c.Node == 0 {
		bad("no node number")
	}
	if c.StartID.IsZero() {
		bad("no process start id")
	}
	if c.MaxInline > metadata.MaxInline {
		bad("inline limit of %d bytes, at most %d", c.MaxInline, metadata.MaxInline)
	}
	for _, d := range []time.Duration{c.GraceMin, c.GraceMax, c.GraceCold, c.Laggard, c.WriteIdle, c.LateMax,
		c.HedgeMin, c.HedgeMax, c.HedgeCold, c.ReadTimeout, c.MetadataTimeout, c.AdmitTimeout, c.HeadTime, c.SlabTime,
		c.WindowTime, c.KeyCacheTime} {
		if d < 0 {
			bad("negative duration %s", d)
		}
	}
	if c.LateCount < 0 {
		bad("negative count of late shards %d", c.LateCount)
	}
	return errors.Join(errs...)
}

// Buckets makes and removes buckets over their two groups (PROTOCOLS B).
type Buckets interface {
	Create(ctx context.Context, name, owner string) error // BucketExists
	// CreateLocked is Create for a bucket that has versioning and object lock from the start.
	CreateLocked(ctx context.Context, name, owner string) error
	Delete(ctx context.Context, name string) error // NoSuchBucket, BucketNotEmpty
}

// Deps is what the engine works with. A field is required unless its comment says what nil means.
type Deps struct {
	Router  router.API
	Cluster cluster.Source
	Dialer  shard.Dialer
	Buckets Buckets
	// Pool is the engine's alone. Half of its budget is for puts, 5/16 for reads, 3/16 for rebuilding.
	// Requests that wait for their clients may also hold half as much as that budget on the heap.
	Pool *shard.Pool
	KMS  sse.KMS // nil refuses SSE-S3 and SSE-KMS
	// ViewConfirmed reports whether Cluster.View has every change that is older than age. If nil, it always has.
	ViewConfirmed func(age time.Duration) bool
	// Load is told of the clients' operations. It may be nil.
	Load *clientload.Meter

	Alive      func(ident.Node) bool                                     // a hint
	CountShard func(transport, op string, bytes int, took time.Duration) // each shard byte once, as it travelled; op is put or get
	OnEvent    func(blob.Event)                                          // must not block
	NewID      func() ident.ID                                           // nil: ident.New

	// Slow is a hint that requests should not wait for a drive while others suffice. It may be nil.
	Slow func(ident.Node, ident.Drive) bool
}

// Engine is the gateway's object engine. All methods are safe for concurrent use.
type Engine struct {
	cfg    Config
	d      Deps
	drives *blob.Drives
	reader *read.Reader
	writer *write.Writer
	leases readlease.Table

	// Bytes of heap.
	lookups *fair.Pool // for the metadata of open batches
	waiting *fair.Pool // for requests that wait for their clients: inboxes, and stalled batches

	keys     *expiring[bucketKeyRef, *unwrappedKey]
	defaults *expiring[ident.ID, metadata.DefaultEncryption] // by bucket

	land chan landing
	bad  badShards

	watches *watches

	ctx    context.Context // of background work; ends at Close
	cancel context.CancelFunc
	mu     struct {
		sync.Mutex
		closed bool
	}
	wg sync.WaitGroup
}

// New returns an engine. It starts two goroutines, which propose late landings and reports of bad shards in batches;
// Close ends them.
func New(cfg Config, deps Deps) (*Engine, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if deps.Router == nil || deps.Cluster == nil || deps.Dialer == nil || deps.Pool == nil || deps.Buckets == nil {
		return nil, errors.New("object: router, cluster, dialer, buckets and pool are all needed")
	}
	if deps.Pool.Budget() < minPool {
		return nil, fmt.Errorf("object: buffer pool of %d bytes, need at least %d", deps.Pool.Budget(), minPool)
	}
	if deps.NewID == nil {
		deps.NewID = ident.New
	}
	e := &Engine{cfg: cfg.withDefaults(), d: deps, land: make(chan landing, maxLandings), watches: newWatches()}
	e.newBlobLayer()
	e.keys = newExpiring[bucketKeyRef, *unwrappedKey](e, e.cfg.KeyCacheTime)
	e.defaults = newExpiring[ident.ID, metadata.DefaultEncryption](e, defaultTTL)
	e.bad.queue = make(chan badShard, maxReports)
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.wg.Add(2)
	go e.landLoop()
	go e.reportLoop()
	return e, nil
}

// Close ends background work and waits for it. Calls that are running are their callers' to end first.
func (e *Engine) Close() {
	e.mu.Lock()
	e.mu.closed = true
	e.mu.Unlock()
	e.cancel()
	e.wg.Wait()
	e.reader.Close()
}

// background runs f on a goroutine that Close waits for; false when the engine is closed.
func (e *Engine) background(f func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.closed {
		return false
	}
	e.wg.Add(1)
	go func() {
		defer e.wg.Done()
		f()
	}()
	return true
}

// command proposes cmd by bucket name within the metadata deadline.
func (e *Engine) command(ctx context.Context, bucket string, cmd *metadata.Command) (metadata.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.MetadataTimeout)
	defer cancel()
	addOrigin(ctx, cmd)
	defer e.d.Load.Add(ctx, time.Now(), clientload.Small)
	return e.d.Router.Command(ctx, bucket, cmd)
}

// commandByID proposes cmd by bucket id within the metadata deadline.
func (e *Engine) commandByID(ctx context.Context, bucket ident.ID, cmd *metadata.Command) (metadata.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.MetadataTimeout)
	defer cancel()
	addOrigin(ctx, cmd)
	defer e.d.Load.Add(ctx, time.Now(), clientload.Small)
	return e.d.Router.CommandByID(ctx, bucket, cmd)
}

// query asks by bucket name within the metadata deadline.
func (e *Engine) query(ctx context.Context, bucket string, q *metadata.Query) (*metadata.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.MetadataTimeout)
	defer cancel()
	defer e.d.Load.Add(ctx, time.Now(), clientload.Small)
	ans, err := e.d.Router.Query(ctx, bucket, q)
	if err == nil && ans == nil {
		return nil, oerr.Errorf("object.query", oerr.Internal, "query %d got no answer and no error", q.Op)
	}
	return ans, err
}

// nowMS is for creation times only; apply settles every time that decides something.
func (e *Engine) nowMS() int64 { return time.Now().UnixMilli() }
