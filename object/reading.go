package object

import (
	"context"
	"io"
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

// reading brings a range of an object to one client, window by window. The next window is fetched beside the writing of
// one when memory is not scarce. A client that takes its windows slowly gets small ones, one at a time, out of the share of
// slow clients; when that is used up and others wait, it is given up.
type reading struct {
	e     *Engine
	w     io.Writer
	level int   // of the next window: how often the slab is halved
	taken int64 // bytes, by the client

	mu struct {
		sync.Mutex
		main  *lease    // of the window that is being written; nil between windows
		since time.Time // when its writing began
		timer *time.Timer
		ahead *ahead
		slow  bool
		given error // why the client was given up
	}
}

func (e *Engine) newReading(w io.Writer) *reading { return &reading{e: e, w: w} }

// blob writes body bytes [off, off+n) of a blob.
func (r *reading) blob(ctx context.Context, src *source, off, n int64) error {
	defer r.dropAhead()
	for end := off + n; off < end; {
		if err := ctx.Err(); err != nil {
			return oerr.E("object.read", oerr.KindOf(err), err)
		}
		f, err := r.next(ctx, src, off, end)
		if err != nil {
			return err
		}
		if off += f.win.n; off < end {
			r.readAhead(ctx, src, off, end)
		}
		err = r.write(f)
		f.release()
		if err != nil {
			return err
		}
	}
	return nil
}

// next returns the window at off: the one that was read ahead, or a fresh one.
func (r *reading) next(ctx context.Context, src *source, off, end int64) (*fetch, error) {
	return r.e.withNewestMap(ctx, func() (*fetch, error) {
		if a := r.takeAhead(); a != nil {
			<-a.done
			a.cancel()
			return a.f, a.err
		}
		f, l, err := r.admit(ctx, src, off, end)
		if err != nil {
			return nil, err
		}
		return f, f.fill(ctx, l)
	})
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
		if l := gate.try(min(f.weight(), gate.bulk.size)); l != nil {
			return f, l, nil
		}
	}
	f := r.e.newFetch(src, windowAt(src.g, off, end, least))
	if slow { // the share of slow clients matters where memory is wanted
		if l := gate.bulk.try(f.weight()); l != nil {
			gate.slowDown(l)
			return f, l, nil
		}
	}
	l, err := gate.enter(ctx, f.weight(), slow, r.e.cfg.AdmitTimeout)
	return f, l, err
}

// write writes a window out, and judges the client by how it takes it.
func (r *reading) write(f *fetch) error {
	r.mu.Lock()
	r.mu.main, r.mu.since = f.main, time.Now()
	if check := r.e.cfg.WindowTime / 4; r.mu.timer == nil {
		r.mu.timer = time.AfterFunc(check, r.look)
	} else {
		r.mu.timer.Reset(check)
	}
	r.mu.Unlock()

	err := r.send(f)
	r.taken += f.win.n

	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.timer.Stop()
	took := time.Since(r.mu.since)
	r.mu.main = nil
	switch {
	case r.mu.given != nil:
		return r.mu.given
	case took < quickWindow:
		r.level, r.mu.slow = max(0, r.level-1), false
	case r.mu.slow:
		r.level = halvings(f.src.g)
	}
	return err
}

// Write passes one piece on, unless the client was given up.
func (r *reading) Write(p []byte) (int, error) {
	r.mu.Lock()
	err := r.mu.given
	r.mu.Unlock()
	if err != nil {
		return 0, err
	}
	return r.w.Write(p)
}

// look is called from time to time while a window is being written.
func (r *reading) look() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.main == nil || r.mu.given != nil {
		return
	}
	limit, gate := r.e.cfg.WindowTime, r.e.admit.read
	took := time.Since(r.mu.since)
	if took >= limit/4 && r.mu.main.gate == gate.small {
		gate.slowDown(r.mu.main) // leaves the small ones' share if it can
	}
	if took >= limit {
		r.mu.slow = true
		r.dropAheadLocked()
		// One look later, so that what slow clients just gave back is handed out first.
		giveUp := limit + limit/4
		if _, ok := r.w.(Interrupter); !ok { // an RDMA transfer also waits for this node: for its turn, and through pauses
			giveUp = 3 * limit
		}
		if took >= giveUp && gate.wanted() && !gate.slowDown(r.mu.main) {
			r.mu.given = oerr.Errorf("object.read", oerr.Busy, "the client takes too little (no window of %d bytes of memory within %s) while other reads wait for memory",
				r.mu.main.weight, limit)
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

// ahead is a window that is fetched beside the writing of another.
type ahead struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when f and err are set
	f      *fetch
	err    error
}

// readAhead begins to fetch the window at off if memory is not scarce.
func (r *reading) readAhead(ctx context.Context, src *source, off, end int64) {
	if r.isSlow() || r.e.admit.read.scarce() {
		return
	}
	f := r.e.newFetch(src, windowAt(src.g, off, end, r.firstLevel(src.g)))
	l := r.e.admit.read.bulk.try(f.weight())
	if l == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	a := &ahead{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(a.done)
		a.f, a.err = f, f.fill(ctx, l)
	}()
	r.mu.Lock()
	r.mu.ahead = a
	r.mu.Unlock()
}

func (r *reading) takeAhead() *ahead {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.mu.ahead
	r.mu.ahead = nil
	return a
}

func (r *reading) dropAhead() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropAheadLocked()
}

// dropAheadLocked gives the memory of the window that was read ahead back. Fetches end soon after they are cancelled.
func (r *reading) dropAheadLocked() {
	a := r.mu.ahead
	if r.mu.ahead = nil; a == nil {
		return
	}
	a.cancel()
	<-a.done
	if a.err == nil {
		a.f.release()
	}
}
