package read

import (
	"context"
	"slices"
)

// Read-ahead hides the latency of drives and links: at 400 Gb/s, one millisecond is six parts of
// 8 MiB. It crosses blobs, and goes as deep as the client's port needs.
//
// A download never waits for memory while it holds some. So it reads ahead only into free memory,
// and gives up what it has read ahead before it waits. Those extents are then read again.
const (
	maxAhead   = 32 // windows
	aheadShare = 4  // one download's depth is at most this fraction of the memory for windows
)

// claim is a download's use of a window for one extent.
type claim struct {
	Extent
	w      *loaded
	joined bool               // another download fetches or fetched w
	cancel context.CancelFunc // of a fetch in the background, or nil

	// The outcome of this download's failed fetch, set before w.done is closed.
	failed *fetch
	err    error
}

// release gives the window back. A fetch ends soon after it is cancelled.
func (c *claim) release() {
	if c.cancel != nil {
		c.cancel()
		<-c.w.done
	}
	c.w.release()
}

// fill runs the claim's fetch. A window that still needs memory for decoding is neither shared nor
// queued, because the window before it may be waiting for that memory.
func (c *claim) fill(ctx context.Context, f *fetch) {
	switch err := f.fill(ctx); {
	case err != nil:
		c.failed, c.err = f, err
		c.w.fail()
	case f.decoding == nil:
		c.w.complete(f)
	case c.cancel != nil:
		f.release()
		c.w.fail()
	default:
		c.w.fail()
		c.w.release()
		c.w = newLoaded(f.win).complete(f)
	}
}

// peek makes todo[0] the first extent that has no claim, and reports whether there is one.
func (d *Download) peek(ctx context.Context) bool {
	if len(d.todo) == 0 && d.err == nil {
		var x Extent
		if x, d.err = d.more(ctx); x.Source == nil || d.err != nil {
			return false
		}
		d.todo = append(d.todo, x)
	}
	return len(d.todo) > 0
}

// claim takes as much of todo[0] as w holds and the client can take.
func (d *Download) claim(w *loaded, joined bool) *claim {
	x := &d.todo[0]
	c := &claim{Extent: *x, w: w, joined: joined}
	c.N = min(x.N, w.off+w.n-x.Off, d.limit)
	x.skip(c.N)
	if x.N == 0 {
		d.todo = slices.Delete(d.todo, 0, 1)
	}
	return c
}

// unclaim reverses the last claim.
func (d *Download) unclaim(c *claim) {
	c.release()
	d.todo = slices.Insert(d.todo, 0, c.Extent)
}

// claimShared claims the window of f, and offers it to other readers. If one of them was quicker,
// it releases f and joins that reader. A slow client's windows are too small to be of use to others.
func (d *Download) claimShared(ctx context.Context, f *fetch) *claim {
	own := newLoaded(f.win)
	if d.keepsUp() {
		if w := d.r.cache.add(ctx, d.todo[0], own); w != own {
			f.release()
			return d.claim(w, true)
		}
	}
	return d.claim(own, false)
}

// depth returns how many bytes to read ahead, and to send at once. 0 means one window.
func (d *Download) depth() int64 {
	if d.dma != nil {
		return min(d.dma.InFlightBytes(), d.r.Windows.Bulk.Capacity()/aheadShare)
	}
	return 0
}

// readAhead starts to fetch the next windows, unless memory is scarce. All but the first also leave
// half of it free, so that one client's depth does not shrink the windows of others.
func (d *Download) readAhead(ctx context.Context) {
	bulk, room := d.r.Windows.Bulk, d.depth()
	for _, c := range d.ahead {
		room -= c.N
	}
	for d.keepsUp() && !d.r.Windows.Scarce() && d.peek(ctx) &&
		(len(d.ahead) == 0 || (room > 0 && len(d.ahead) < maxAhead && bulk.Used() < bulk.Capacity()/2)) {
		c := d.startNext(ctx)
		if c == nil {
			return
		}
		d.ahead = append(d.ahead, c)
		room -= c.N
	}
}

// startNext claims the window of todo[0] without waiting for it. It returns nil without memory.
func (d *Download) startNext(ctx context.Context) *claim {
	x := d.todo[0]
	if w := d.r.cache.join(ctx, x); w != nil {
		return d.claim(w, true)
	}
	f := d.r.newFetch(x.Source, windowAt(x, d.windowSize(x)))
	if f.main = d.r.Windows.TryGetSpare(ctx, f.bufferSize()); f.main == nil {
		return nil
	}
	c := d.claimShared(ctx, f)
	if !c.joined {
		ctx, c.cancel = context.WithCancel(ctx)
		go c.fill(ctx, f)
	}
	return c
}

func (d *Download) takeAhead() *claim {
	c := d.ahead[0]
	d.ahead = slices.Delete(d.ahead, 0, 1)
	return c
}

// dropAhead gives up the windows that were read ahead.
func (d *Download) dropAhead() {
	for _, c := range slices.Backward(d.ahead) {
		d.unclaim(c)
	}
	d.ahead = nil
}

// reaches reports whether the client's adapter can send all of a window from its one buffer.
func (d *Download) reaches(w *loaded) bool {
	return d.dma != nil && d.Filter == nil && w.decoding == nil && d.dma.Reaches(w.main.Buf)
}

// gather returns first, and the windows after it that have arrived and can go in the same transfer.
func (d *Download) gather(first *claim) []*claim {
	batch := []*claim{first}
	room, joins := d.depth(), func(w *loaded) bool { return d.outbox != nil || d.reaches(w) }
	if d.outbox != nil { // more windows would only wait for the client
		room = min(room, d.outbox.room())
	}
	for room -= first.N; room > 0 && len(d.ahead) > 0 && joins(first.w); {
		if w := d.ahead[0].w; !w.ready() || !joins(w) {
			break
		}
		room -= d.ahead[0].N
		batch = append(batch, d.takeAhead())
	}
	return batch
}
