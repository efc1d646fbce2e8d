package staged

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
)

// maxWait bounds one wait for a slot or an initiator.
const maxWait = 30 * time.Second

// submit hands a request and its slot to the worker.
func (s *Stream) submit(r Request) {
	p := &piece{Request: r, done: make(chan struct{})}
	s.pieces = append(s.pieces, p)
	s.queue <- p
}

// work executes whatever has been submitted as one batch, until the stream is closed.
func (s *Stream) work() {
	pieces, batch := make([]*piece, 0, Depth), make([]Request, 0, Depth)
	for first := range s.queue {
		pieces, batch = append(pieces[:0], first), append(batch[:0], first.Request)
		for range len(s.queue) {
			p := <-s.queue
			pieces, batch = append(pieces, p), append(batch, p.Request)
		}
		stuck, err := s.execute(batch)
		if err != nil {
			_ = s.fail(err)
		}
		for _, p := range pieces {
			p.held = err == nil && p.Op == verbs.OpRead
			if !p.held && !slices.ContainsFunc(stuck, func(r Request) bool { return r.Slot == p.Slot }) {
				s.release(p.Slot)
			}
			close(p.done)
		}
	}
}

// execute runs staged requests. Scattered ones may need several batches, each with its own permit.
// After ErrStuck it returns the batch whose slots the Link now owns.
func (s *Stream) execute(requests []Request) (stuck []Request, err error) {
	for batch := range slices.Chunk(s.scatter(requests), max(Depth, s.cfg.QueueDepth)) {
		err := s.withPermit(accessOf(batch[0].Op), func(p clientwait.Permit) error { return s.attempt(p, batch) })
		if errors.Is(err, ErrStuck) {
			return batch, err
		} else if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func accessOf(op verbs.Opcode) clientwait.Access {
	if op == verbs.OpRead {
		return clientwait.Read
	}
	return clientwait.Write
}

// attempt executes a batch under one permit.
func (s *Stream) attempt(p clientwait.Permit, batch []Request) error {
	ctx, cancel := context.WithDeadline(s.ctx, p.StopAt)
	defer cancel()
	err := s.cfg.Link(ctx, p.PostBy, batch)
	if err == nil && batch[0].Op == verbs.OpRead && time.Now().After(p.StopAt) {
		// The process was suspended, perhaps before it posted: the bytes may be those of the client's next request.
		return fmt.Errorf("%w: a READ completed after its deadline", clientwait.ErrStopped)
	}
	if p.Brief && s.cfg.Repeatable && errors.Is(err, clientwait.ErrStopped) && !errors.Is(err, ErrStuck) {
		return clientwait.ErrLate // the same bytes go to the same place again
	}
	return err
}

// withPermit calls try, and again with a new permit each time that the permit ran out while try was waiting its turn.
func (s *Stream) withPermit(access clientwait.Access, try func(clientwait.Permit) error) error {
	var waiting error
	for limit := time.Now().Add(maxWait); time.Now().Before(limit) || waiting == nil; {
		p, err := s.cfg.Guard.Permit(s.ctx, access)
		if errors.Is(err, clientwait.ErrLate) && Overloaded(waiting) {
			return fmt.Errorf("%w: %w", waiting, err)
		} else if err != nil {
			return err
		}
		if waiting = try(p); !Overloaded(waiting) && !errors.Is(waiting, clientwait.ErrLate) {
			break
		}
	}
	return waiting
}

// Overloaded reports whether err says that a slot or an initiator did not become free in time.
func Overloaded(err error) bool { return errors.Is(err, ErrBusy) || errors.Is(err, ErrStaging) }

// MayPost is a Link's last check before it posts.
func MayPost(ctx context.Context, postBy time.Time) error {
	if ctx.Err() != nil {
		return clientwait.Stopped(ctx)
	}
	if !time.Now().Before(postBy) {
		return clientwait.ErrLate
	}
	return nil
}
