package tcp

import (
	"context"
	"sync"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// keptQueues bounds the unused entries of a driveSlots, because a request can name any drive.
const keptQueues = 256

// driveSlots is a semaphore for each drive. The zero value is ready to use.
type driveSlots struct {
	mu struct {
		sync.Mutex
		queues map[ident.Drive]*driveQueue
	}
}

type driveQueue struct {
	drive   ident.Drive
	slots   chan struct{}
	reserve chan struct{} // client: full while the drive has a slot of smallReserve
	users   int           // holders and waiters; guarded by driveSlots.mu
}

// acquire waits for one of a drive's slots. All callers must pass the same limit.
func (s *driveSlots) acquire(ctx context.Context, drive ident.Drive, limit int) (*driveQueue, error) {
	s.mu.Lock()
	q := s.mu.queues[drive]
	if q == nil {
		if s.mu.queues == nil {
			s.mu.queues = map[ident.Drive]*driveQueue{}
		}
		q = &driveQueue{drive: drive, slots: make(chan struct{}, limit), reserve: make(chan struct{}, 1)}
		s.mu.queues[drive] = q
	}
	q.users++
	s.mu.Unlock()
	if err := acquireSlot(ctx, q.slots); err != nil {
		s.leave(q)
		return nil, err
	}
	return q, nil
}

func (s *driveSlots) release(q *driveQueue) {
	<-q.slots
	s.leave(q)
}

func (s *driveSlots) leave(q *driveQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q.users--
	if q.users == 0 && len(s.mu.queues) > keptQueues {
		delete(s.mu.queues, q.drive)
	}
}

// acquireSlot adds an element to slots, and waits for room until ctx ends.
func acquireSlot(ctx context.Context, slots chan struct{}) error {
	select {
	case slots <- struct{}{}: // without the cost of ctx.Done
		return nil
	default:
	}
	select {
	case slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return oerr.Errorf("shard.tcp.read", oerr.KindOf(ctx.Err()), "waiting behind %d open reads: %w", cap(slots), ctx.Err())
	}
}
