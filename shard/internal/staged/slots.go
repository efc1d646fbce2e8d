package staged

import (
	"context"
	"time"

	"objstore/internal/edge/clientwait"
)

// idleCheck is how long an owner may stay away, at least, before waiting streams get its slots. A reclaimed READ has to
// be repeated, so this is well above the time that the engine takes for one slot.
const idleCheck = 100 * time.Millisecond

// borrow waits for a slot. It waits only while the slot could be used, so a paused GET takes none.
func (s *Stream) borrow(access clientwait.Access) (slot int, err error) {
	if !s.started {
		s.started = true
		s.worker.Go(s.work)
		s.worker.Go(s.watchIdle)
	}
	err = s.withPermit(access, func(p clientwait.Permit) error {
		ctx, cancel := context.WithDeadline(s.ctx, p.PostBy)
		defer cancel()
		slots, err := s.cfg.Pool.Take(ctx, 1)
		if err == nil {
			slot = slots[0]
		}
		return err
	})
	if err != nil {
		return 0, s.fail(err)
	}
	return slot, nil
}

func (s *Stream) release(slot int) { s.cfg.Pool.Put([]int{slot}) }

// dropOldest waits for the oldest piece and forgets it.
func (s *Stream) dropOldest() {
	p := s.pieces[0]
	<-p.done
	if p.held {
		s.release(p.Slot)
	}
	s.pieces = s.pieces[1:]
}

func (s *Stream) dropPieces() {
	for len(s.pieces) > 0 {
		s.dropOldest()
	}
}

// watchIdle runs reclaim until the stream is closed. It goes on after an error: the owner may not come back for long.
func (s *Stream) watchIdle() {
	tick := time.NewTicker(idleCheck)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			s.reclaim()
		case <-s.closing:
			return
		}
	}
}

// reclaim frees the slots of an idle stream if others wait. A partly filled WRITE is sent as it is. Bytes that were read
// ahead are dropped, newest first, and read again later.
func (s *Stream) reclaim() {
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	if s.active {
		s.active = false
		return
	}
	if time.Now().After(s.cfg.Guard.Deadline()) { // a pause may be near
		s.flush()
	}
	if !s.cfg.Pool.Contended() {
		return
	}
	s.flush()
	for n := len(s.pieces); n > 0; n-- {
		p := s.pieces[n-1]
		select {
		case <-p.done:
		default:
			return
		}
		if p.held {
			s.release(p.Slot)
		}
		s.pieces = s.pieces[:n-1]
	}
}
