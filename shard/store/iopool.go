package store

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/internal/oerr"
)

// stopwatch says for how long an operation has been under way. It keeps a time.Time for the monotonic reading in it: by the
// wall clock, one step of that would make whatever is in flight look stuck, and fence a drive that is merely busy.
type stopwatch struct {
	began atomic.Pointer[time.Time] // nil while nothing is under way
}

func (s *stopwatch) start() {
	now := time.Now()
	s.began.Store(&now)
}

func (s *stopwatch) stop() { s.began.Store(nil) }

// elapsed is 0 while nothing is under way.
func (s *stopwatch) elapsed() time.Duration {
	if began := s.began.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// ioPool bounds the device operations of one kind on one drive. A job runs on a goroutine of its own while it holds a
// slot; it cannot be interrupted, so whoever waits for it gives up at its deadline and the slot stays taken until the
// device answers.
type ioPool struct {
	slots      chan int
	busy       []stopwatch // for each slot
	waiting    atomic.Int64
	rejected   atomic.Int64
	maxWaiting int64
	abandoned  revocation // ends the wait for a slot; may be nil
}

func newIOPool(slots, maxWaiting int) *ioPool {
	p := &ioPool{slots: make(chan int, slots), busy: make([]stopwatch, slots), maxWaiting: int64(maxWaiting)}
	for i := range slots {
		p.slots <- i
	}
	return p
}

// acquire takes a slot; Busy when too many wait already.
func (p *ioPool) acquire(ctx context.Context) (int, error) {
	select {
	case slot := <-p.slots:
		p.busy[slot].start()
		return slot, nil
	default:
	}
	if p.waiting.Add(1) > p.maxWaiting {
		p.waiting.Add(-1)
		p.rejected.Add(1)
		return 0, oerr.Errorf("store.io", oerr.Busy, "%d operations wait for the drive", p.maxWaiting)
	}
	defer p.waiting.Add(-1)
	select {
	case slot := <-p.slots:
		p.busy[slot].start()
		return slot, nil
	case <-p.abandoned:
		return 0, errRevoked
	case <-ctx.Done():
		return 0, oerr.E("store.io", oerr.KindOf(ctx.Err()), ctx.Err())
	}
}

func (p *ioPool) release(slot int) {
	p.busy[slot].stop()
	p.slots <- slot
}

// older counts the jobs that have been under way for longer than age.
func (p *ioPool) older(age time.Duration) (n int) {
	for i := range p.busy {
		if p.busy[i].elapsed() > age {
			n++
		}
	}
	return n
}
