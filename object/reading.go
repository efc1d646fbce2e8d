package object

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"objstore/internal/oerr"
)

// How reads come by their memory. All are starting values.
const (
	leastWindow = 256 << 10              // body bytes of the least window, or one stripe of small cells: what a read waits for
	quickWindow = 250 * time.Millisecond // a client that takes a window within this time may have one twice as large
	earned      = 4                      // where memory is scarce, a window is at most what the client has taken, divided by this
)

// Interrupter is a writer whose blocked Write another goroutine can make fail. WriteRange uses it to give up a client
// that holds memory, takes too little and has others waiting.
type Interrupter interface{ Interrupt() }

// reading brings a range of an object to one client, window by window. The next windows are fetched beside the writing of
// one when memory is not scarce. A client that takes its windows slowly gets small ones, one at a time, out of the share of
// slow clients; when that is used up and others wait, it is given up.
type reading struct {
	e       *Engine
	w       io.Writer
	level   int    // of the next window: how often the slab is halved
	taken   int64  // bytes, by the client
	lookups *lease // the memory of a batch's metadata, or nil

	decrypter *decrypter // or nil. With one, all offsets and counts here are of stored bytes

	// The rest of the range, in order. While mu.writing is set, look may change it under mu.
	ahead []*claim
	todo  []extent
	parts partCursor

	mu struct {
		sync.Mutex
		writing []*claim  // nil between writes
		since   time.Time // when the write began
		timer   *time.Timer
		slow    bool
		given   error // why the client was given up
	}
}

func (e *Engine) newReading(w io.Writer) *reading { return &reading{e: e, w: w} }

// blob writes body bytes [off, off+n) of a blob.
func (r *reading) blob(ctx context.Context, src *source, off, n int64) error {
	r.todo = []extent{{src, window{off, n}}}
	return r.run(ctx)
}

// run writes the range.
func (r *reading) run(ctx context.Context) error {
	defer r.dropAhead()
	for {
		if _, more := r.peek(ctx); !more && len(r.ahead) == 0 {
			return r.parts.err
		}
		if err := ctx.Err(); err != nil {
			return oerr.E("object.read", oerr.KindOf(err), err)
		}
		first, err := r.next(ctx)
		if err != nil {
			return err
		}
		batch := r.gather(first)
		r.readAhead(ctx)
		err = r.write(ctx, batch)
		for _, c := range batch {
			if r.taken += c.n; c.joined && err == nil {
				r.e.cache.hits.Add(c.n)
			}
			c.release()
		}
		if err != nil {
			return err
		}
	}
}

// next returns the next window, ready to be written. If another reader's fetch fails, its readers share one more.
func (r *reading) next(ctx context.Context) (*claim, error) {
	for again := true; ; again = false {
		c, err := r.begin(ctx)
		if err != nil {
			return nil, err
		}
		select {
		case <-c.w.done:
		case <-ctx.Done():
			c.release()
			return nil, oerr.E("object.read", oerr.KindOf(ctx.Err()), ctx.Err())
		}
		if c.w.ready() {
			return c, nil
		}
		r.dropAhead()
		r.unclaim(c)
		if !c.joined || !again {
			return r.retry(ctx, c)
		}
	}
}

// begin claims the next window: one that was read ahead, another reader's, or a new one. A slow client shares
// nothing, because it would hold large windows for long.
func (r *reading) begin(ctx context.Context) (*claim, error) {
	if len(r.ahead) > 0 {
		return r.takeAhead(), nil
	}
	x, share := r.todo[0], !r.isSlow()
	if share {
		if w := r.e.cache.join(callerOf(ctx), x); w != nil {
			return r.claim(w, true), nil
		}
	}
	f, l, err := r.admit(ctx, x.src, x.off, x.off+x.n)
	if err != nil {
		return nil, err
	}
	var c *claim
	if share {
		c = r.claimShared(f, l)
	} else {
		c = r.claim(newLoaded(f.win), false)
	}
	if r.depth() > 0 {
		r.readAhead(ctx)
	}
	if !c.joined {
		c.fill(ctx, f, l)
	}
	return c, nil
}

// retry fetches the beginning of a failed claim for this reading alone. If the reading's own fetch failed, that
// counts as the first try.
func (r *reading) retry(ctx context.Context, c *claim) (*claim, error) {
	f, err := r.e.withNewestMap(ctx, func() (*fetch, error) {
		if f := c.failed; f != nil {
			c.failed = nil
			return f, c.err
		}
		f, l, err := r.admit(ctx, c.src, c.off, c.off+c.n)
		if err != nil {
			return nil, err
		}
		return f, f.fill(ctx, l)
	})
	if err != nil {
		return nil, err
	}
	w := newLoaded(f.win)
	w.complete(f)
	return r.claim(w, false), nil
}

// admit takes the largest window there is memory for, or waits for that of the least. Where memory is scarce, large windows
// have to be earned: what a client will hold for how long is not known until it has taken more than sockets do.
func (r *reading) admit(ctx context.Context, src *source, off, end int64) (*fetch, *lease, error) {
	gate, slow, least := r.e.admit.read, r.isSlow(), halvings(src.g)
	sparing := gate.scarce()
	for level := r.firstLevel(src.g); level < least && !slow; level++ {
		f := r.e.newFetch(src, windowAt(src.g, off, end, level))
		if all := f.win.n == end-off && f.weight() <= smallSlab; sparing && !all && f.win.n > r.taken/earned {
			continue
		}
		if l := gate.try(callerOf(ctx), min(f.weight(), gate.bulk.size)); l != nil {
			return f, l, nil
		}
	}
	f := r.e.newFetch(src, windowAt(src.g, off, end, least))
	l, err := r.awaitMemory(ctx, f.weight(), slow)
	return f, l, err
}

// awaitMemory waits for read memory. The reading must hold none.
func (r *reading) awaitMemory(ctx context.Context, weight int64, slow bool) (*lease, error) {
	gate := r.e.admit.read
	if slow { // the share of slow clients matters where memory is wanted
		if l := gate.bulk.try(callerOf(ctx), weight); l != nil {
			gate.slowDown(l)
			return l, nil
		}
	}
	return gate.enter(ctx, weight, slow, r.e.cfg.AdmitTimeout)
}

// write writes windows out, and judges the client by how it takes them.
func (r *reading) write(ctx context.Context, batch []*claim) error {
	r.mu.Lock()
	r.mu.writing, r.mu.since = batch, time.Now()
	if check := r.e.cfg.WindowTime / 4; r.mu.timer == nil {
		r.mu.timer = time.AfterFunc(check, r.look)
	} else {
		r.mu.timer.Reset(check)
	}
	r.mu.Unlock()

	err := r.send(ctx, batch)

	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.timer.Stop()
	took := time.Since(r.mu.since)
	r.mu.writing = nil
	switch {
	case r.mu.given != nil:
		return r.mu.given
	case took < quickWindow:
		r.level, r.mu.slow = max(0, r.level-1), false
	case r.mu.slow && batch[0].src != nil: // a slice has no single source
		r.level = halvings(batch[0].src.g)
	}
	return err
}

// Write passes one piece on, unless the client was given up.
func (r *reading) Write(p []byte) (int, error) {
	if err := r.givenUp(); err != nil {
		return 0, err
	}
	return r.w.Write(p)
}

func (r *reading) givenUp() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.given
}

// look is called from time to time while a window is being written.
func (r *reading) look() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.writing == nil || r.mu.given != nil {
		return
	}
	limit, gate := r.e.cfg.WindowTime, r.e.admit.read
	took := time.Since(r.mu.since)
	if took >= limit/4 {
		for _, c := range r.mu.writing {
			c.w.slowDown(gate, true) // leaves the small ones' share if it can
		}
	}
	if took >= limit {
		r.mu.slow = true
		r.dropAhead()
		// One look later, so that what slow clients just gave back is handed out first.
		giveUp := limit + limit/4
		if _, ok := r.w.(Interrupter); !ok { // an RDMA transfer also waits for this node: for its turn, and through pauses
			giveUp = 3 * limit
		}
		blocksOthers := func(c *claim) bool {
			return c.w.rebuild != nil && c.w.rebuild.wanted() || gate.wantedFrom(c.w.main.caller) && !c.w.slowDown(gate, false)
		}
		if took >= giveUp && (slices.ContainsFunc(r.mu.writing, blocksOthers) || r.lookups != nil && r.lookups.wanted()) {
			r.mu.given = oerr.Errorf("object.read", oerr.Busy, "the client takes too little (no window of %d bytes of memory within %s) while other reads wait for memory",
				r.mu.writing[0].w.main.weight, limit)
			if w, ok := r.w.(Interrupter); ok {
				w.Interrupt()
			}
			return
		}
	}
	r.mu.timer.Reset(limit / 4)
}

func (r *reading) isSlow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.slow
}
