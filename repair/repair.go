// Package repair keeps what was committed whole: it works off repair rows (rebuild.go), removes the shards of blobs that
// nothing references (garbage.go), verifies that every reference has its shards (verify.go) and that every shard has
// a reference (orphan.go). locate.go finds a shard whose slot is moving, misplaced.go deletes the copies that moves left
// behind, sweep.go says when to look for them, and deletion.go says whether anything may be deleted.
// inventory.go compares one drive with what it ought to have, pace.go keeps checks within the rate of
// each drive, and scrubrate.go derives it. pacer.go has background work yield to clients.
// queue.go chooses the rows that are due, propose.go writes what came of them in batches, and
// health.go says which errors are expected. scan.go runs the scrub, orphan and garbage passes and resumes them
// from cursors (cursorfile.go). readers.go asks the gateways for their read leases, and peers.go for their status.
// move*.go carry out the moves of placement group slots; move.go has their map. lifecycle*.go count the usage of
// buckets and apply their lifecycle rules. pgindex.go indexes the blobs of older buckets by placement group.
// rowsend.go sends repair rows to the nodes of their shards, and rowtarget.go works on them there.
// writeid.go trims the write IDs of idle buckets.
// retire.go empties the placement groups of an old profile, whose blobs reencode.go replaces.
//
// For each metadata group the node that leads it directs the work, driven by rows in the group itself, so a change of
// leader loses nothing. Every loop is bounded and every call has a deadline. It
// reads and copies shards through blob, and knows no HTTP.
package repair

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/bucket/lifecycle"
	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/medianclock"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/router"
	"objstore/shard"
	"objstore/shard/store"
)

// Limits of one node's repair.
const (
	pageRows       = 256              // rows read at a time
	roundInterval  = time.Second      // between rounds while there is work
	idleInterval   = 5 * time.Second  // between rounds while nothing could be done
	roundMax       = time.Minute      // between rounds, however long the scan of rows that wait takes
	urgentEvery    = 10 * time.Second // in a long round, between two looks for rows that have become urgent
	scanShare      = 10               // a scan may take one part in so many of the time
	queryTimeout   = 15 * time.Second
	callTimeout    = 10 * time.Second // for one call to one drive
	rebuildTimeout = 2 * time.Minute  // for one write of a shard, and the time that its bytes take at slowRate
	slowRate       = blob.SlowRate    // bytes per second at least expected of a drive and its node
	proposeTimeout = 15 * time.Second
	rowLife        = time.Minute     // a row read longer ago is read again before it is worked on
	backoffMin     = 2 * time.Second // before a row is tried again, doubled up to backoffMax
	backoffMax     = 5 * time.Minute
	maxRemembered  = 200000 // rows whose back-off is kept in memory; beyond that any is forgotten
)

// Config of a worker. Zero values are not replaced.
type Config struct {
	Self           ident.Node
	Concurrency    int           // shards rebuilt at a time
	CommitAge      time.Duration // a row that came from a commit is left alone for this long (PROTOCOLS D: 30 s)
	GarbageGrace   time.Duration // between a delete and the removal of its shards, unless space is short (PROTOCOLS D: 15 min)
	VerifyInterval time.Duration // between the starts of two verify passes over a group; 0 is never
	VerifyRate     int64         // bytes per second of shards that the background check has read from each drive; 0 is no limit
	MoveRate       int64         // bytes per second that moves and rebuilds on this node may read; 0 is no limit, and no yielding to clients
	ReencodeBytes  int64         // of blobs that this node has in memory for re-encoding, roughly; 0 is no limit

	LifecycleInterval time.Duration // between two lifecycle passes over a bucket; 0 is never
	LifecycleDay      time.Duration // the length of a day in lifecycle rules; 0 turns off both expiry and the counting of usage
}

// Deps are what a worker stands on.
type Deps struct {
	Router router.API
	Source cluster.Source
	Dialer shard.Dialer
	Pool   *shard.Pool // repair's own: nothing else waits for it
	// Leads lists the metadata groups whose leader is on this node.
	Leads func() []ident.Group
	// Alive is a hint; false only when the node is believed down.
	Alive func(ident.Node) bool
	// Disowned asks node whether its process no longer writes the blob. Unreachable is an error.
	Disowned func(ctx context.Context, node ident.Node, w shard.WriterID, blob ident.ID) (bool, error)
	// Count counts shard bytes that repair moved, each as it travelled.
	Count func(transport, op string, bytes int, took time.Duration)
	Event func(kind, detail string)

	// Peers calls every node, including this one, for its read leases and status. If it is nil, only the grace period
	// protects reads.
	Peers wire.Caller
	// Liveness is what gossip last heard of a node. Gossip never learns of a node that died before this process started,
	// and Alive is true for such a node.
	Liveness func(ident.Node) (alive, known bool)
	// SpaceShort reports whether this node knows of a drive that is full or nearly full.
	SpaceShort func() bool
	// Cursors lets passes resume after a restart.
	Cursors CursorStore
	// FenceDeletes makes a local drive refuse deletes from older maps.
	FenceDeletes func(drive ident.Drive, epoch uint64) error
	// ClientLoad is the mean number of client operations that this node has recently had in flight.
	// If it is nil, background work does not yield.
	ClientLoad func() float64
	// LocalDrives describes this node's drives. If it is set and VerifyRate is 0, the scrub derives its
	// rate from the stored bytes.
	LocalDrives func() []store.Status
	// Reencode is object.Engine.Reencode.
	Reencode func(ctx context.Context, old *metadata.BlobRef, pace func(n int64) error) error
	// DriveHealth is from object.Engine.DriveHealth.
	DriveHealth *blob.HealthTable
	// FillPercent is the function of that name for this node's drives.
	FillPercent func() int
	// Clock has the time with which metadata leaders stamp rows.
	Clock *medianclock.Clock
}

// Metrics count since the start of the process.
type Metrics struct {
	Landed, Rebuilt, Superseded, Lost, Failed atomic.Int64
	GarbageBlobs, Orphans                     atomic.Int64
	VerifiedShards, BadShards                 atomic.Int64
	UnknownShards                             atomic.Int64 // whose state a check could not find out; not among VerifiedShards
	MovedShards, MovedBytes                   atomic.Int64 // written to this node's drives by moves
	ReencodedBytes                            atomic.Int64 // of the blobs that this node has replaced, without parity
}

// Worker is one node's repair. Run it once.
type Worker struct {
	cfg      Config
	deps     Deps
	drives   *blob.Drives
	buffers  *read.RebuildPool
	room     *semaphore.Weighted // of roomBytes
	kicks    struct{ repair, garbage chan struct{} }
	outcomes chan outcome
	pacer    *pacer
	paces    driveClocks // of drives that are checked

	collectors scanners[ident.Group, *collector]
	scrubbers  scanners[ident.Group, *scrubber]
	orphans    scanners[ident.Drive, *orphanPass]
	sweepers   scanners[ident.Drive, *sweeper]
	kicked     atomic.Int64        // calls of Kick
	scrubbing  atomic.Int32        // scrubbers that are reading shards
	scrubBytes atomic.Int64        // of the cluster's fullest drive, by the latest poll
	scrubSlots *semaphore.Weighted // shared by all scrubbers
	status     chan clusterStatus  // holds the latest poll, except while a caller uses or renews it

	mover     *mover
	rowWork   sync.WaitGroup      // the senders and rounds of the rowQueues
	reporting *semaphore.Weighted // held by the inventory that is making repair rows

	indexers       scanners[ident.Group, *indexer]
	bucketScanners scanners[ident.Group, *bucketScanner]
	schedules      lifecycle.Cache
	expiries       expiryCounters

	Metrics Metrics
	mu      struct {
		sync.Mutex
		retry  map[rowID]backoff  // repair rows that were tried
		flight map[rowID]struct{} // rows that are queued, being worked on, or waiting to be proposed
		queues map[ident.Node]*rowQueue
		silent map[ident.Node]silence // nodes that do not answer for their read leases
		synced time.Time              // when group 0 was last asked for a newer map

		shortUntil time.Time // this node reports a shortage of space until then
	}
}

type rowID struct {
	blob  ident.ID
	index uint8
}

type backoff struct {
	at    time.Time
	delay time.Duration
}

// New returns a worker.
func New(cfg Config, deps Deps) *Worker {
	cfg.Concurrency = max(cfg.Concurrency, 1)
	w := &Worker{cfg: cfg, deps: deps, outcomes: make(chan outcome, batchRows)}
	w.room = semaphore.NewWeighted(w.roomBytes())
	w.buffers = read.NewRebuildPool(deps.Pool)
	w.drives = &blob.Drives{Self: cfg.Self, Cluster: deps.Source, Dialer: deps.Dialer, Alive: deps.Alive,
		HealthTable: deps.DriveHealth, SyncTimeout: queryTimeout, OnEvent: func(blob.Event) {},
		Count: func(transport, _ string, n int, took time.Duration) { deps.Count(transport, "repair", n, took) }}
	w.kicks.repair, w.kicks.garbage = make(chan struct{}, 1), make(chan struct{}, 1)
	w.scrubSlots, w.status = semaphore.NewWeighted(maxScrubParallel), make(chan clusterStatus, 1)
	w.status <- clusterStatus{}
	w.pacer = newPacer(cfg, deps.ClientLoad)
	w.mover = newMover(w)
	w.mu.retry = map[rowID]backoff{}
	w.reporting = semaphore.NewWeighted(1)
	w.mu.queues = map[ident.Node]*rowQueue{}
	w.mu.flight = map[rowID]struct{}{}
	w.mu.silent = map[ident.Node]silence{}
	return w
}

// Kick starts a round now and forgets back-offs: a node came back.
func (w *Worker) Kick() {
	w.kicked.Add(1)
	w.mu.Lock()
	clear(w.mu.retry)
	w.mu.Unlock()
	w.drives.EndHolds()
	retry.Signal(w.kicks.repair)
	retry.Signal(w.kicks.garbage)
}

// Run works until ctx ends.
func (w *Worker) Run(ctx context.Context) {
	defer w.collectors.wait()
	defer w.scrubbers.wait()
	defer w.orphans.wait()
	defer w.sweepers.wait()
	defer w.bucketScanners.wait()
	defer w.indexers.wait()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { w.proposeLoop(ctx) })
	wg.Go(func() { w.mover.run(ctx) })
	wg.Go(func() {
		w.loop(ctx, w.kicks.repair, w.repairRound)
		w.rowWork.Wait()
	})
	wg.Go(func() { w.loop(ctx, w.kicks.garbage, w.garbageRound) })
	if w.cfg.VerifyInterval > 0 {
		wg.Go(func() { w.loop(ctx, nil, w.verifyRound) })
	}
	if w.cfg.LifecycleDay > 0 {
		wg.Go(func() { w.loop(ctx, nil, w.lifecycleRound) })
	}
	wg.Go(func() { w.loop(ctx, nil, w.sweepRound) })
	wg.Go(func() { w.loop(ctx, nil, w.indexRound) })
	wg.Go(func() { w.loop(ctx, nil, w.trimWritesRound) })
	wg.Go(func() { w.orphanLoop(ctx) })
}

// loop runs rounds; a round says how long to wait for the next, if nobody kicks.
func (w *Worker) loop(ctx context.Context, kick <-chan struct{}, round func(context.Context) time.Duration) {
	for ctx.Err() == nil {
		pause := round(ctx)
		if pause == roundInterval || pause == idleInterval { // any other was computed to limit a rate
			pause = cadence.Align(pause)
		}
		retry.Wait(ctx, kick, pause)
	}
}

// query asks a group. took adds up how long that was.
func (w *Worker) query(ctx context.Context, g ident.Group, q *metadata.Query, took *time.Duration) (*metadata.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	began := time.Now()
	a, err := w.deps.Router.GroupQuery(ctx, g, q)
	*took += time.Since(began)
	return a, err
}

func (w *Worker) bucketQuery(ctx context.Context, bucket ident.ID, q *metadata.Query) (*metadata.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return w.deps.Router.QueryByID(ctx, bucket, q)
}

func (w *Worker) bucketCommand(ctx context.Context, bucket ident.ID, c *metadata.Command) (metadata.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return w.deps.Router.CommandByID(ctx, bucket, c)
}

// pause is how long to wait after a round, so that scanning rows that are not due stays a small part of the time.
func pause(interval, took time.Duration) time.Duration {
	return max(interval, min(scanShare*took, roundMax))
}

// drive returns the drive of a blob's shard as the newest map has it, nil if the map has no such placement.
func (w *Worker) drive(b *metadata.Blob, index uint8) *cluster.Drive {
	return slotDrive(w.deps.Source.View(), b, index)
}

func slotDrive(v *cluster.View, b *metadata.Blob, index uint8) *cluster.Drive {
	if int(b.PG) >= len(v.PGs) || int(index) >= len(v.PGs[b.PG].Drives) {
		return nil
	}
	return v.Drives[v.PGs[b.PG].Drives[index]]
}

func (w *Worker) ref(b *metadata.Blob, index uint8, d *cluster.Drive) shard.Ref {
	return shard.Ref{Drive: d.ID, Incarnation: d.Incarnation, Epoch: w.deps.Source.View().Epoch, Blob: b.ID, Index: index}
}

// refresh asks group 0 for a newer map, once in a second at most: a drive said that this one is old.
func (w *Worker) refresh(ctx context.Context) {
	w.mu.Lock()
	fresh := time.Since(w.mu.synced) < roundInterval
	if !fresh {
		w.mu.synced = time.Now()
	}
	w.mu.Unlock()
	if !fresh {
		_, _ = w.drives.Sync(ctx) // what it brings is seen by the next try
	}
}

// byLength is a deadline for work on so many bytes.
func byLength(least time.Duration, bytes int64) time.Duration {
	return least + time.Duration(float64(bytes)/slowRate*float64(time.Second))
}
