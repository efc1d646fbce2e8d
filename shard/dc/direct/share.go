package direct

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"

	"objstore/internal/ident"
)

// shares divides the slots of staging memory that a node has for orders among the
// gateways that order: one that asks for much leaves the others as much.
type shares struct {
	limit int
	mu    struct {
		sync.Mutex
		total   int
		by      map[ident.Node]*held // who holds or waits
		changed chan struct{}        // closed, and made anew, when something was given back
	}
}

// held is one gateway's slots and waiters. The waiters are served in order of arrival: otherwise
// single placements would take each slot as it frees, and starve a batch that needs several.
type held struct {
	have, waiting int
	turn          *semaphore.Weighted // held by the oldest waiter, which alone may take slots
}

func newShares(limit int) *shares {
	s := &shares{limit: limit}
	s.mu.by = map[ident.Node]*held{}
	s.mu.changed = make(chan struct{})
	return s
}

// take gets want slots at once for a gateway, or one if want exceeds its whole share. It returns how
// many to give back, which is 0 if ctx ended first.
func (s *shares) take(ctx context.Context, from ident.Node, want int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.mu.by[from]
	if h == nil {
		h = &held{turn: semaphore.NewWeighted(1)}
		s.mu.by[from] = h
	}
	h.waiting++
	defer func() {
		h.waiting--
		s.tidyLocked(from, h)
	}()
	if !h.turn.TryAcquire(1) {
		s.mu.Unlock()
		err := h.turn.Acquire(ctx, 1)
		s.mu.Lock()
		if err != nil {
			return 0
		}
	}
	defer h.turn.Release(1)
	for {
		n, share := want, max(1, s.limit/len(s.mu.by))
		if n > share {
			n = 1
		}
		if s.mu.total+n <= s.limit && h.have+n <= share {
			h.have += n
			s.mu.total += n
			return n
		}
		changed := s.mu.changed
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		s.mu.Lock()
		if ctx.Err() != nil {
			return 0
		}
	}
}

func (s *shares) give(from ident.Node, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.mu.by[from]
	h.have -= n
	s.mu.total -= n
	s.tidyLocked(from, h)
	close(s.mu.changed)
	s.mu.changed = make(chan struct{})
}

// tidyLocked forgets a gateway that neither holds nor waits.
func (s *shares) tidyLocked(from ident.Node, h *held) {
	if h.have == 0 && h.waiting == 0 {
		delete(s.mu.by, from)
	}
}
