package object

import (
	"context"
	"slices"

	"objstore/shard"
)

// Read-ahead hides the latency of drives and links: at 400 Gb/s, one millisecond is six parts of
// 8 MiB. It crosses parts, and goes as deep as the client's port needs.
//
// A reading never waits for memory while it holds some. So it reads ahead only into free memory, and
// gives up what it has read ahead before it waits. Those extents are then read again.
const (
	maxAhead   = 32 // windows
	aheadShare = 4  // one reading's depth is at most this fraction of the read memory
)

// claim is a reading's use of a window for one extent of its range.
type claim struct {
	extent
	w      *loaded
	joined bool               // another reading fetches or fetched w
	cancel context.CancelFunc // of a fetch in the background, or nil

	// The outcome of this reading's failed fetch, set before w.done is closed.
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

// depth returns how many bytes to read ahead, and to send at once. 0 means one window.
func (r *reading) depth() int64 {
	if g, ok := r.w.(shard.GatherWriter); ok && r.level == 0 {
		return min(g.InFlightBytes(), r.e.admit.read.bulk.size/aheadShare)
	}
	return 0
}

// peek returns the first extent that has no claim. It reports false at the end of the range, and at a
// part that cannot be read.
func (r *reading) peek(ctx context.Context) (extent, bool) {
	if len(r.todo) == 0 {
		x, ok := r.parts.next(ctx)
		if !ok {
			return x, false
		}
		r.todo = append(r.todo, x)
	}
	return r.todo[0], true
}

// claim takes as much of the extent that peek returned as w holds.
func (r *reading) claim(w *loaded, joined bool) *claim {
	x := &r.todo[0]
	c := &claim{extent: extent{x.src, window{x.off, min(x.n, w.off+w.n-x.off)}}, w: w, joined: joined}
	if x.off, x.n = x.off+c.n, x.n-c.n; x.n == 0 {
		r.todo = slices.Delete(r.todo, 0, 1)
	}
	return c
}

// unclaim reverses the last claim.
func (r *reading) unclaim(c *claim) {
	c.release()
	r.todo = slices.Insert(r.todo, 0, c.extent)
}

// claimShared claims the window of f, and offers it to other readers. If one of them was quicker, it
// releases l and joins that reader.
func (r *reading) claimShared(f *fetch, l *lease) *claim {
	own := newLoaded(f.win)
	w := r.e.cache.add(l.caller, f.src, own)
	if w != own {
		l.release()
	}
	return r.claim(w, w != own)
}

// readAhead starts to fetch the next windows, unless memory is scarce. All but the first also leave
// half of it free, so that one client's depth does not shrink the windows of others.
func (r *reading) readAhead(ctx context.Context) {
	if r.isSlow() {
		return
	}
	gate, room := r.e.admit.read, r.depth()
	for _, c := range r.ahead {
		room -= c.n
	}
	for !gate.scarce() && (len(r.ahead) == 0 || room > 0 && len(r.ahead) < maxAhead && gate.bulk.busy() < gate.bulk.size/2) {
		c := r.startNext(ctx)
		if c == nil {
			return
		}
		r.ahead = append(r.ahead, c)
		room -= c.n
	}
}

// startNext claims the next window without waiting for it. It returns nil if there is none, or no memory.
func (r *reading) startNext(ctx context.Context) *claim {
	x, ok := r.peek(ctx)
	if !ok {
		return nil
	}
	if w := r.e.cache.join(callerOf(ctx), x); w != nil {
		return r.claim(w, true)
	}
	f := r.e.newFetch(x.src, windowAt(x.src.g, x.off, x.off+x.n, r.firstLevel(x.src.g)))
	l := r.e.admit.read.bulk.try(callerOf(ctx), f.weight())
	if l == nil {
		return nil
	}
	c := r.claimShared(f, l)
	if !c.joined {
		ctx, c.cancel = context.WithCancel(ctx)
		go c.fill(ctx, f, l)
	}
	return c
}

// fill runs the claim's fetch. A window that still needs memory for rebuilding is neither shared nor
// queued, because the window before it may be waiting for that memory.
func (c *claim) fill(ctx context.Context, f *fetch, l *lease) {
	switch err := f.fill(ctx, l); {
	case err != nil:
		c.failed, c.err = f, err
		c.w.fail()
	case f.rebuild == nil:
		c.w.complete(f)
	case c.cancel != nil:
		f.release()
		c.w.fail()
	default:
		c.w.fail()
		c.w.release()
		c.w = newLoaded(f.win)
		c.w.complete(f)
	}
}

func (r *reading) takeAhead() *claim {
	c := r.ahead[0]
	r.ahead = slices.Delete(r.ahead, 0, 1)
	return c
}

// dropAhead gives up the windows that were read ahead.
func (r *reading) dropAhead() {
	for _, c := range slices.Backward(r.ahead) {
		r.unclaim(c)
	}
	r.ahead = nil
}
