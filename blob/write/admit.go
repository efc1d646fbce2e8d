package write

import (
	"cmp"
	"context"
	"hash"
	"sync"
	"sync/atomic"
	"time"

	"objstore/blob"
	"objstore/erasure"
	"objstore/internal/base/fair"
	"objstore/internal/base/hash/crcmath"
	"objstore/internal/oerr"
	"objstore/shard"
)

const (
	slabsPerUpload = 3 // at one time: one is filled while the others are encoded and sent
	narrowCells    = 8 // a narrow slab has this many cells, or one stripe if that is more
	maxSlabWidth   = 4 // ordinary slabs in a wide one: as much of a shard as a writer offers at once
)

// upload is one body on its way into slabs, and the memory that it holds.
//
// A client that sends 256 KiB/s needs half a minute to fill a slab of 8 MiB, so a dozen such
// clients would hold all slabs and hundreds of connections. An upload therefore works in one of two
// ways, chosen before its first shard is created:
//
//   - A quick one reads straight into ordinary slabs. It has the memory of one, the base, from
//     start to end, and takes more while more is free.
//   - Any other collects its bytes in an inbox on the heap, and has small cells. It takes a narrow
//     slab only when it can fill that at once, and pauses its shards after each.
//
// A slow client looks quick while its first bytes come from buffers on the way. So a quick upload
// starts again as a narrow one if it slows down within its first slab.
//
// The cell size cannot change later. An upload that slows down after its first slab keeps that
// slab, and one that starts slowly keeps small cells, which cost more CPU time for each byte.
//
// Refusing slow clients is no defence, because a slow link looks just like a stall, and any
// threshold also refuses ordinary clients. Collecting a slow body on the gateway's drive would
// write it twice, need space for many bodies of 5 GiB, and delay the response.
//
// Invariant: an admitted upload waits only for memory whose holders wait for no client, and holds
// no connection meanwhile. So it ends whatever other clients do. The exception is evict.
type upload struct {
	*Writer
	req     *Request
	in      *intake
	sum     *crcmath.Hash // or nil
	digests []hash.Hash

	layout
	codec  *erasure.Codec
	base   *reservation  // nil if each slab is admitted separately
	queued time.Duration // for a base; it counts towards the wait for a narrow slab
}

// layout is how a blob is cut into slabs.
type layout struct {
	g       erasure.Geometry
	stripes int64 // of each slab
	narrow  bool
}

func (l layout) slabCount() int64 { return (l.g.Stripes() + l.stripes - 1) / l.stripes }
func (l layout) slabBody() int64  { return l.stripes * l.g.StripeSize() }
func (l layout) isWide() bool     { return l.stripes > blob.SlabStripes(l.g) }

// narrowed returns the narrow layout of the same body.
func (l layout) narrowed() layout {
	l.g.CellSize = shard.BlockSize
	return layout{g: l.g, stripes: int64(max(1, narrowCells/l.g.N())), narrow: true}
}

// slots returns how many slabs may exist at one time. Wide ones must leave half the memory free.
func (u *upload) slots() int {
	if u.isWide() && slabsPerUpload*u.slabMemory() >= u.Slabs.Bulk.Capacity()/2 {
		return int(min(u.slabCount(), slabsPerUpload-1))
	}
	return int(min(u.slabCount(), slabsPerUpload))
}

// reservation is the admitted memory of one slab. Whoever may still touch that memory has a
// reference, so a slow drive keeps it out of circulation. The methods do nothing on nil.
type reservation struct {
	lease fair.Lease
	refs  atomic.Int32 // apart from the first
}

func (r *reservation) retain(n int) {
	if r != nil {
		r.refs.Add(int32(n))
	}
}

func (r *reservation) release() {
	if r != nil && r.refs.Add(-1) < 0 {
		r.lease.Release()
	}
}

// admit chooses the layout, and gets the base if that layout has one.
func (u *upload) admit(ctx context.Context) (err error) {
	v, length := u.Drives.Cluster.View(), u.req.Length
	if !v.Formed {
		return oerr.Errorf("blob.place", oerr.Unavailable, "the cluster is not formed yet (view %d)", v.Index)
	}
	if u.req.Transform != nil {
		length = u.req.Transform.StoredLength()
	}
	if u.g, err = erasure.NewGeometry(v.Profile, length); err != nil {
		return oerr.E("blob.write", oerr.InvalidArgument, err)
	}
	if u.codec, err = u.Drives.Codecs.Get(u.g.Profile); err != nil {
		return oerr.E("blob.write", oerr.Internal, err)
	}
	u.stripes = u.width() * blob.SlabStripes(u.g)
	narrow := u.narrowed()
	quick := true
	inbox := true
	if u.req.Origin == FromClient {
		n := narrow.slabBody()
		if u.slabCount() == 1 && u.weight() <= blob.SmallBuffer && u.Slabs.Scarce() {
			n = u.req.Length // only a complete body may use the small share, and pass large ones
		}
		if quick, inbox, err = u.probe(ctx, n); err != nil {
			return err
		}
	}

	var lease fair.Lease
	waitsForClient := u.req.Origin == FromClient && u.in.left > 0
	switch {
	case u.in.left == 0 || (!waitsForClient && u.weight() <= blob.SmallBuffer):
		lease, err = u.Slabs.AdmitSmall(ctx, u.weight(), u.timeout())
	case !inbox: // the limit of slow uploads is reached, so this one must not stall
		u.layout = narrow
		lease, err = u.awaitSlab(ctx, 2*u.SlabTime, u.timeout())
	default:
		if quick && u.fitsBuffers() && u.weight() <= u.Slabs.Bulk.Largest() {
			began := time.Now()
			lease, _ = u.awaitSlab(ctx, 4*u.HeadTime, u.timeout()/2)
			u.queued = time.Since(began)
		}
		if lease.Size() > 0 && waitsForClient {
			u.in.timeout = 2 * u.HeadTime
		} else if lease.Size() == 0 {
			lease, err = u.admitNarrow(ctx)
		}
	}
	if lease.Size() > 0 {
		u.base = &reservation{lease: lease}
	}
	return err
}

// admitNarrow chooses narrow slabs. It returns a base only if one of them holds the whole body.
func (u *upload) admitNarrow(ctx context.Context) (base fair.Lease, err error) {
	u.layout = u.narrowed()
	if u.slabCount() == 1 {
		return u.Slabs.AdmitSmall(ctx, u.weight(), u.timeout()-u.queued)
	}
	if u.req.Origin == FromStore { // a copy keeps read memory, so it must not wait for that with a slab
		u.in.inbox, err = blob.Await(ctx, u.Inboxes, u.slabBody(), 2*u.SlabTime)
	}
	return base, cmp.Or(err, blob.Ended(ctx, "blob.admit"))
}

// probe reads the beginning of a client's body. The first chunk is read without reserving memory.
// If it then gets an inbox, it reads up to n bytes, and reports whether they came quickly.
//
// The whole inbox is reserved at once, although it is allocated as bytes arrive. Uploads with
// half-full inboxes could otherwise wait for each other.
func (u *upload) probe(ctx context.Context, n int64) (quick, inbox bool, err error) {
	if err := u.in.gather(chunkBytes); err != nil || u.in.left == 0 {
		return true, true, err
	}
	if u.in.inbox, inbox = u.Inboxes.TryAcquire(fair.Of(ctx), min(n, u.in.length)); !inbox {
		return false, false, nil
	}
	began := time.Now()
	err = u.in.gather(n)
	return time.Since(began) <= u.HeadTime, true, err
}

func (u *upload) timeout() time.Duration { return cmp.Or(u.req.AdmitTimeout, u.AdmitTimeout) }

// weight is what a slab is admitted as. Shards that are being written hold connections, so a slab
// of a longer body counts as at least 1/MaxStreams of the memory.
func (u *upload) weight() int64 {
	if u.MaxStreams <= 0 || u.slabCount() == 1 {
		return u.slabMemory()
	}
	return max(u.slabMemory(), min(u.Slabs.Bulk.Capacity()/int64(u.MaxStreams), u.Slabs.Bulk.Largest()))
}

// width returns the size of the slabs, in ordinary slabs. Whatever its size, a slab costs each
// shard an offer, an answer and a drive write. So a body that arrives by RDMA gets the widest slabs
// that leave half the memory free, even if a hung drive keeps them.
func (u *upload) width() int64 {
	half := u.Slabs.Bulk.Capacity() / 2
	for width := int64(maxSlabWidth); width > 1 && u.req.Origin == FromAdapter; width /= 2 {
		l := layout{g: u.g, stripes: width * blob.SlabStripes(u.g)}
		if size := l.slabMemory(); l.fitsBuffers() && 2*size < half && u.Slabs.Bulk.Used()+size <= half {
			return width
		}
	}
	return 1
}

// awaitSlab waits for a base for at most timeout. It gives up earlier if the holders have waited
// for their bodies for the time idle without filling a slab quickly, because then they will not end
// soon. A stall of the drives does not count: narrow slabs would only add to their work.
func (u *upload) awaitSlab(ctx context.Context, idle, timeout time.Duration) (fair.Lease, error) {
	if lease, ok := u.Slabs.Bulk.TryAcquire(fair.Of(ctx), u.weight()); ok {
		return lease, nil
	}
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	defer watch(idle, &u.flowing, func(int64) bool {
		if u.filling.Load() == 0 {
			u.flowing.Add(1)
			return false
		}
		cancel()
		return true
	})()
	lease, err := blob.Await(wait, u.Slabs.Bulk, u.weight(), timeout)
	if err != nil && ctx.Err() == nil {
		err = oerr.Errorf("blob.admit", oerr.Busy, "too many slow uploads hold this node's memory")
	}
	return lease, err
}

// awaitBody calls read, which may wait for the body's next bytes, and counts it in Writer.filling.
func (u *upload) awaitBody(read func() error) error {
	if u.base != nil {
		u.filling.Add(1)
		defer u.filling.Add(-1)
	}
	return read()
}

// evict is the last resort. It interrupts an upload with a base, whose client has sent nothing for
// SlabTime, if others wait for that memory. It reports whether it did.
func (u *upload) evict(ctx context.Context, reads int64) bool {
	blockedInRead := reads%2 == 1 // see intake.reads
	if !blockedInRead || !u.Slabs.Bulk.WantedFrom(fair.Of(ctx)) {
		return false
	}
	u.in.evicted.Store(true)
	u.req.Interrupt()
	return true
}

// watch calls stalled from time to time while progress has not changed for the time idle, until
// stalled returns true. It is not called after stop has returned.
func watch(idle time.Duration, progress *atomic.Int64, stalled func(progress int64) bool) (stop func()) {
	var mu sync.Mutex
	var timer *time.Timer
	seen := progress.Load()
	since := time.Now()
	period := idle / 10
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(period, func() {
		mu.Lock()
		defer mu.Unlock()
		if now := progress.Load(); now != seen {
			seen, since = now, time.Now()
		}
		if timer != nil && (time.Since(since) < idle || !stalled(seen)) {
			timer.Reset(period)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
	}
}
