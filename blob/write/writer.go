// Package write turns a body into the shards of a new blob, and sees that blob through its commit.
//
// The unit of writing is the slab, a run of whole stripes. A slab is filled, encoded, and appended
// to all shards in parallel. A Writer is safe for concurrent use.
//
// With RDMA no node copies a body, so two costs remain: passes over memory, and the messages and
// wake-ups of each append. The gateway therefore encodes and checksums in one pass, its own drive
// does not verify those bytes again, and RDMA bodies get wide slabs. A storage node answers an
// offer before it acknowledges the shard. One message for both would keep the offered memory in use
// until the drive had synced.
//
// Storing shards of 1 to 2 MiB as records instead of files would save 11 % of the CPU time of an
// 8 MiB PUT at 8+4. But a record's header holds only 16 checksums, records are not spliced, and
// repair and recovery assume that a shard's length decides its form.
//
//	admit.go    how much memory an upload holds, by its client's pace; intake.go: its body
//	slab.go     slabs; encode.go: their parity and checksums; digest.go: the body's hashes
//	lanes.go    one slab on several cores; transform.go: encryption in place
//	attempt.go  one blob on one placement group, and its quorum
//	single.go   bodies of one slab; stream.go: bodies of several
//	settle.go   the commit, late shards and abandoned blobs; rebase.go: slots that moved before it
//	replace.go  the stricter rules for a blob that replaces another
package write

import (
	"context"
	"errors"
	"hash"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/blob"
	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/shard"
)

// Config is a Writer's limits and dependencies. object.Config describes the limits.
type Config struct {
	StartID                          ident.ID
	GraceMin, GraceMax, GraceCold    time.Duration
	Laggard, WriteIdle, LateMax      time.Duration
	AdmitTimeout, HeadTime, SlabTime time.Duration
	LateCount, MaxStreams            int

	Drives        *blob.Drives
	Slabs, Copies *blob.Memory // for new shards, and for those whose slots move before the commit
	Inboxes       *fair.Pool   // bytes of heap
	NewID         func() ident.ID
	// Go runs f in the background until its context ends, and reports false after that has.
	Go func(f func(context.Context)) bool
	// OnLanded is told of a shard that became durable after its blob's commit. It must not block.
	OnLanded func(bucket ident.ID, pg ident.PG, l metadata.Landing)
	// Abandon has the blob's commit refused for ever. Only then are its shards deleted.
	Abandon func(ctx context.Context, bucket ident.ID, key string, b *metadata.Blob) error
}

// Origin says who sets the pace of a body.
type Origin uint8

// The origins of bodies. Only a client's is read before there is memory for its slab.
const (
	FromClient  Origin = iota // the client sends it, and may stall
	FromAdapter               // this node fetches it by RDMA
	FromStore                 // it is a copy, whose reading takes memory of its own
)

// Request is a body to store. object.Body describes the fields that it has too.
type Request struct {
	Bucket  ident.ID
	Key     string
	Version ident.ID // or the upload's ID, for a part
	Part    uint16
	// Replaces is the blob whose bytes the body has, and whose place the commit takes; or zero.
	Replaces ident.ID

	Body         io.Reader
	DMA          shard.DMA // reads the same body straight into slabs; or nil
	Length       int64
	Origin       Origin
	Interrupt    func()
	AdmitTimeout time.Duration
	Digests      []hash.Hash
	Transform    Transform // or nil

	// Seal is called once, when the digests have seen the whole body. Its error fails the write.
	Seal func() error
	// Commit proposes the command that refers to b. After StaleEpoch it may be called again.
	Commit func(ctx context.Context, b *metadata.Blob) error
}

// maxCleanups is how many failed writes are cleaned up at a time. Orphan collection does the rest.
const maxCleanups = 64

// Writer writes blobs.
type Writer struct {
	Config
	chunks  sync.Pool    // of *chunk
	flowing atomic.Int64 // counts the slabs that were filled quickly; see awaitSlab
	filling atomic.Int64 // uploads with a base that are reading their bodies

	cleanups, lateShards, lateBytes *semaphore.Weighted

	puts     atomic.Uint64
	inFlight sync.Map // put number → blob ID, until the blob's commit has an outcome
}

// New returns a Writer.
func New(cfg Config) *Writer {
	w := &Writer{Config: cfg, cleanups: semaphore.NewWeighted(maxCleanups),
		lateShards: semaphore.NewWeighted(int64(cfg.LateCount)), lateBytes: semaphore.NewWeighted(cfg.Slabs.Pool.Budget() / 4)}
	w.chunks.New = func() any { return new(chunk) }
	return w
}

// Write stores a body that is not empty, and commits it once a write quorum of its shards is
// durable. Unless the commit succeeds or has an unknown outcome, the shards are removed again.
func (w *Writer) Write(ctx context.Context, req *Request) error {
	in := &intake{r: req.Body, dma: req.DMA, length: req.Length, left: req.Length, pool: &w.chunks}
	defer in.inbox.Release()
	u := &upload{Writer: w, req: req, in: in}
	u.sum, u.digests = splitDigests(req.Digests)
	if err := u.admit(ctx); err != nil {
		return err
	}
	a, err := u.writeShards(ctx)
	if errors.Is(err, errSlow) { // nothing was hashed or sent
		u.layout, u.base = u.narrowed(), nil
		a, err = u.writeShards(ctx)
	}
	if err != nil {
		return err
	}
	in.inbox.Release()
	return a.commit(ctx)
}

// writeShards returns an attempt that has its quorum.
func (u *upload) writeShards(ctx context.Context) (*attempt, error) {
	defer u.base.release()
	if u.base != nil && u.req.Origin == FromClient && u.req.Interrupt != nil && u.in.left > 0 {
		defer watch(u.SlabTime, &u.in.reads, func(reads int64) bool { return u.evict(ctx, reads) })()
	}
	a, err := u.place()
	if err != nil {
		return nil, err
	}
	if u.slabCount() == 1 {
		a, err = a.writeSingle(ctx)
	} else {
		err = a.writeStream(ctx)
	}
	if err != nil {
		a.abort(err)
	}
	return a, err
}

// Writing reports whether the blob with this put number may still be committed by this Writer.
func (w *Writer) Writing(put uint64, id ident.ID) bool {
	writing, _ := w.inFlight.Load(put)
	return writing == id
}

// InFlight returns the number of blobs that are being written.
func (w *Writer) InFlight() (n int) {
	for range w.inFlight.Range {
		n++
	}
	return n
}
