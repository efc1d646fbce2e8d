package write

import (
	"cmp"
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"objstore/blob"
	"objstore/internal/base/fair"
	"objstore/internal/base/hash/crcmath"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/shard"
)

// shardIdle is how long other nodes keep a shard that gets no bytes (tcp.DefaultStreamIdle). A client
// that needs longer for one slab makes all of its shards fail.
const shardIdle = 10 * time.Minute

// pipeline is an attempt at a body of several slabs.
//
// A slab is free again only when the slowest shard has taken it, so one hung drive would stop the
// upload. Invariant: at most layout.slots slabs exist, and a shard that alone keeps the next one
// from being filled is given up, as long as a quorum remains.
type pipeline struct {
	*attempt
	streams []*stream
	wake    chan struct{} // a slab or its memory came back, or a stream failed
	slabs   atomic.Int32  // that this node has not finished with
	baseOut atomic.Bool   // a slab has the base's memory, which a drive may keep for longer
	stalled bool          // the upload has waited GraceMin for a slab

	encoding errgroup.Group // of at most one slab, while the adapter fills the next
}

// stream is one shard of a pipeline.
type stream struct {
	ctx     context.Context
	cancel  context.CancelFunc
	in      chan *slab // never full
	taken   atomic.Int64
	failure atomic.Pointer[error]
	table   xxhash.Digest // of its checksums
}

// writeStream writes a body slab by slab.
func (a *attempt) writeStream(ctx context.Context) error {
	p := &pipeline{attempt: a, wake: make(chan struct{}, 1)}
	a.ctx, a.cancel = context.WithCancel(context.WithoutCancel(ctx))
	a.class = blob.ClassTail
	for range a.targets {
		st := &stream{in: make(chan *slab, a.slots())}
		st.ctx, st.cancel = context.WithCancel(a.ctx)
		st.table.Reset()
		p.streams = append(p.streams, st)
	}
	sum, digests := a.storedDigests()
	d := startDigests(digests)
	var err error
	starved := false
	for num := int64(0); num < a.slabCount() && err == nil; num++ {
		began := time.Now()
		err = p.writeSlab(ctx, num, d, sum)
		starved = starved || (num > 0 && time.Since(began) >= shardIdle)
	}
	if err = cmp.Or(err, p.encoding.Wait()); err != nil {
		a.cancel()
	}
	a.sent = time.Now()
	for i, st := range p.streams { // they commit now, unless they were cancelled
		a.blob.Digests[i] = st.table.Sum64()
		close(st.in)
	}
	d.finish()
	if err == nil {
		err = a.req.Seal()
	}
	if err == nil {
		err = a.await(ctx)
	}
	if starved && a.req.Origin == FromClient && oerr.Is(err, oerr.Unavailable) {
		return oerr.ByClient(err)
	}
	return err
}

// writeSlab reads one slab and passes it to encodeSlab. A socket goes on receiving meanwhile, but an
// adapter would be idle, so a slab that came by RDMA is encoded in the background.
func (p *pipeline) writeSlab(ctx context.Context, num int64, d *digester, sum *crcmath.Hash) error {
	freed, err := p.awaitRoom(ctx, num)
	if err != nil {
		return err
	}
	s, err := p.nextSlab(ctx, num, func() {
		freed()
		retry.Signal(p.wake)
	})
	if err != nil {
		return err
	}
	if err := p.encoding.Wait(); err != nil {
		s.release()
		return err
	}
	p.slabs.Add(1)
	s.done = func() {
		p.slabs.Add(-1)
		retry.Signal(p.wake)
	}
	d.feed(s)
	if num == 0 { // a new shard holds a connection, so it must not wait for memory or the client
		p.open = len(p.streams)
		p.base.retain(p.open)
		for i, st := range p.streams {
			go p.run(i, st)
		}
	}
	var failed uint32
	for i, err := range p.errs {
		if err != nil {
			failed |= 1 << i
		}
	}
	if !s.hasLanes {
		return p.encodeSlab(s, sum, failed)
	}
	p.encoding.Go(func() error { return p.encodeSlab(s, sum, failed) })
	return nil
}

// encodeSlab makes a slab's stored bytes, gives it to the streams that have no bit in failed, and
// releases it.
func (p *pipeline) encodeSlab(s *slab, sum *crcmath.Hash, failed uint32) error {
	defer s.release()
	p.transform(s)
	if err := s.encode(p.codec, p.blob.ID, sum); err != nil {
		return err
	}
	var b [4]byte
	for i, st := range p.streams {
		for _, crc := range s.crcs[i] {
			binary.LittleEndian.PutUint32(b[:], crc)
			_, _ = st.table.Write(b[:]) // it cannot fail
		}
		if failed>>i&1 == 0 {
			s.refs.Add(1)
			st.in <- s
		}
	}
	return nil
}

// awaitRoom waits until slab num may exist, and returns what to call when its memory is free. It
// takes no memory before there are bytes to fill it.
func (p *pipeline) awaitRoom(ctx context.Context, num int64) (freed func(), err error) {
	if err = p.checkQuorum(); err == nil && p.req.Origin != FromAdapter {
		if p.base == nil {
			p.in.inbox.Shrink(max(p.slabBody(), int64(p.in.end-p.in.start))) // errSlow raises it
			err = p.in.gather(p.slabBody())
		} else if p.req.Origin == FromClient && p.baseOut.Load() {
			err = p.awaitBody(func() error { return p.in.gather(chunkBytes) })
		}
	}
	began := time.Now()
	for check := began.Add(p.GraceMin); err == nil; err = p.checkQuorum() {
		if freed := p.tryRoom(ctx); freed != nil {
			return freed, nil
		}
		if p.base == nil && p.slabs.Load() == 0 {
			timeout := p.timeout() * time.Duration(min(1+num, 4)) // a later failure wastes more
			lease, err := p.Slabs.AdmitSmall(ctx, p.weight(), timeout-p.queued)
			return lease.Release, err
		}
		if !retry.Wait(ctx, p.wake, time.Until(check)) {
			return nil, blob.Ended(ctx, "blob.write")
		}
		if time.Now().Before(check) {
			continue
		}
		p.stalled = true
		if freed := p.tryRoom(ctx); freed != nil { // nothing tells of memory that others return
			return freed, nil
		}
		waited := time.Since(began)
		if waited > p.WriteIdle+p.Laggard {
			return nil, oerr.Errorf("blob.write", oerr.Unavailable, "blob %s: no progress at slab %d for %s",
				p.blob.ID, num, waited.Round(time.Millisecond))
		}
		p.dropLaggards(num, waited)
		check = time.Now().Add(max(p.Laggard-waited, p.Laggard/4))
	}
	return nil, err
}

// tryRoom finds memory for one more slab without waiting, or returns nil. Further wide slabs leave
// half the memory to other uploads, unless a slow drive holds the slabs that this one has.
func (p *pipeline) tryRoom(ctx context.Context) (freed func()) {
	var lease fair.Lease
	switch bulk, size := p.Slabs.Bulk, p.slabMemory(); {
	case int(p.slabs.Load()) >= p.slots():
	case p.base == nil:
		lease, _ = p.Slabs.TryAdmit(ctx, p.weight())
	case p.baseOut.CompareAndSwap(false, true):
		p.base.retain(1) // until the buffer is free, which may be after the upload
		return func() {
			p.baseOut.Store(false)
			p.base.release()
		}
	case !p.isWide() || p.stalled || bulk.Used()+size < bulk.Capacity()/2:
		lease, _ = bulk.TryAcquire(fair.Of(ctx), size)
	}
	if lease.Size() == 0 {
		return nil
	}
	return lease.Release
}

// dropLaggards gives up the streams that have not taken the oldest slab: after Laggard, or at once
// if their drives are known to be slow or dead.
func (p *pipeline) dropLaggards(num int64, waited time.Duration) {
	var late []int
	left := 0
	for i, st := range p.streams {
		switch {
		case p.errs[i] != nil:
		case st.taken.Load() <= num-int64(max(1, p.slabs.Load())):
			late = append(late, i)
		default:
			left++
		}
	}
	for _, i := range late {
		t := &p.targets[i]
		if left < p.quorum() || (waited < p.Laggard && t.Prompt(time.Now())) {
			continue
		}
		p.streams[i].cancel()
		p.errs[i] = oerr.Errorf("blob.write", oerr.DeadlineExceeded, "shard %d held the put up for %s", i, waited.Round(time.Millisecond))
		t.Health.RecordFailure(p.errs[i], time.Now())
		p.emit(blob.EventShardDropped, i, p.errs[i])
	}
}

// checkQuorum notes the streams that have failed, and fails if a quorum cannot be had any more.
func (p *pipeline) checkQuorum() error {
	live := 0
	for i, st := range p.streams {
		if failure := st.failure.Load(); failure != nil && p.errs[i] == nil {
			p.errs[i] = *failure
		}
		if p.errs[i] == nil {
			live++
		}
	}
	if live < p.quorum() {
		return p.quorumError()
	}
	return nil
}

// run is shard i's goroutine. A failed shard ends at once, because its upload may take hours.
func (p *pipeline) run(i int, st *stream) {
	var w shard.Writer
	var err error
	step := func(f func(ctx context.Context) error) {
		if err != nil {
			return
		}
		ctx, cancel := context.WithTimeout(st.ctx, p.WriteIdle)
		defer cancel()
		if err = ctx.Err(); err == nil { // a cancelled shard must not be committed
			err = f(ctx)
		}
		failure := err
		if err != nil {
			st.failure.Store(&failure)
			retry.Signal(p.wake)
			if w != nil {
				w.Abort(err)
			}
		}
	}
	step(func(ctx context.Context) (err error) {
		defer context.AfterFunc(ctx, st.cancel)() // the writer keeps the context that it gets
		w, err = p.endpoint(i).Create(st.ctx, p.spec(i))
		return cmp.Or(ctx.Err(), err)
	})
	for s := range st.in {
		step(func(ctx context.Context) error {
			defer p.Drives.Load.Add(ctx, time.Now(), 1/float64(len(p.streams)))
			return w.AppendChecked(ctx, s.bufOf(i), s.region(i), s.crcs[i])
		})
		if p.narrow && !s.isLast() && len(st.in) == 0 {
			step(func(ctx context.Context) error {
				err := w.Pause(ctx)
				if oerr.Is(err, oerr.Busy) {
					p.unpaused.Or(1 << i)
				}
				return err
			})
		}
		st.taken.Add(1)
		s.release()
	}
	var ack shard.Ack
	step(func(ctx context.Context) (err error) {
		p.sealing.Or(1 << i)
		ack, err = w.Commit(ctx)
		return err
	})
	st.cancel()
	p.base.release()
	p.results <- outcome{i, ack, err, time.Since(p.sent)}
}
