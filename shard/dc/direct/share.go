package direct

import (
	"context"
	"sync"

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

type held struct{ have, waiting int }

func newShares(limit int) *shares {
	s := &shares{limit: limit}
	s.mu.by = map[ident.Node]*held{}
	s.mu.changed = make(chan struct{})
	return s
}

// take gets one for a gateway, waiting until ctx ends. Give it back.
func (s *shares) take(ctx context.Context, from ident.Node) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.mu.by[from]
	if h == nil {
		h = &held{}
		s.mu.by[from] = h
	}
	h.waiting++
	defer func() {
		h.waiting--
		s.tidyLocked(from, h)
	}()
	for !s.fitsLocked(h, 1) {
		changed := s.mu.changed
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		s.mu.Lock()
		if ctx.Err() != nil {
			return false
		}
	}
	h.have++
	s.mu.total++
	return true
}

func (s *shares) fitsLocked(h *held, n int) bool {
	return s.mu.total+n <= s.limit && h.have+n <= max(1, s.limit/len(s.mu.by))
}

// tryMore gets n more for a gateway that holds one, without waiting.
func (s *shares) tryMore(from ident.Node, n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.mu.by[from]
	if !s.fitsLocked(h, n) {
		return false
	}
	h.have += n
	s.mu.total += n
	return true
}

func (s *shares) give(from ident.Node) { s.giveMany(from, 1) }

func (s *shares) giveMany(from ident.Node, n int) {
	if n == 0 {
		return
	}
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
