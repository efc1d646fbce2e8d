package dc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"objstore/internal/verbs"
)

// handles are the address handles of a device. Making one may block for a second or more, so that happens on a few
// goroutines only; nobody waits for more than the caller's context allows.
type handles struct {
	on      *device
	workers chan struct{}
	probers chan struct{} // the workers of port probes
	wg      sync.WaitGroup

	mu struct {
		sync.Mutex
		closed bool
		peers  map[way]*peerHandles
	}
}

// way is what an address handle is made from.
type way struct {
	gid    verbs.GID
	lid    uint16
	global bool
}

// peerHandles are those of one peer: none yet, some, or a refusal.
type peerHandles struct {
	list   []*handle
	next   int
	born   time.Time
	making bool
	inUse  bool // a transfer has asked for them, not only port probes
	err    error
	until  time.Time     // of the refusal
	ready  chan struct{} // closed when the first attempt has ended
}

// handle is an address handle and how many use it. It is destroyed when it was dropped and the last user has left.
type handle struct {
	ah      *verbs.AH
	users   int
	dropped bool
}

func newHandles(d *device) *handles {
	h := &handles{on: d, workers: make(chan struct{}, handleWorkers), probers: make(chan struct{}, probeResolvers)}
	h.mu.peers = map[way]*peerHandles{}
	return h
}

func (h *handles) workersFor(p Peer) chan struct{} {
	if p.portProbe {
		return h.probers
	}
	return h.workers
}

func wayOf(p Peer) way { return way{p.GID, p.LID, p.Global} }

// acquire returns a handle for the peer. A new peer waits in line for a worker until ctx ends (ErrBusy). Call release.
func (h *handles) acquire(ctx context.Context, p Peer) (*handle, error) {
	for hasWorker := false; ; {
		got, ready, err := h.look(p, hasWorker)
		if got != nil || err != nil {
			return got, err
		}
		if hasWorker = ready == nil; hasWorker {
			select {
			case h.workersFor(p) <- struct{}{}:
				continue
			case <-ctx.Done():
				return nil, fmt.Errorf("%w: %d addresses are being resolved", ErrBusy, cap(h.workersFor(p)))
			}
		}
		select {
		case <-ready:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: it has not been resolved in time", ErrUnreachable)
		}
	}
}

// look returns a handle, a refusal, or what to wait for; none of them if it needs a worker. With hasWorker the caller has
// reserved one, which look uses or frees.
func (h *handles) look(p Peer, hasWorker bool) (*handle, <-chan struct{}, error) {
	defer func() {
		if hasWorker {
			<-h.workersFor(p)
		}
	}()
	w, now := wayOf(p), time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.closed {
		return nil, nil, ErrDown
	}
	s := h.mu.peers[w]
	if s != nil && (len(s.list) > 0 && now.Sub(s.born) > handleLife || s.err != nil && now.After(s.until)) {
		h.dropLocked(w)
		s = nil
	}
	if s == nil {
		if len(h.mu.peers) >= maxPeers && !h.evictLocked(now) {
			return nil, nil, fmt.Errorf("%w: %d peers have address handles", ErrBusy, maxPeers)
		}
		s = &peerHandles{born: now, ready: make(chan struct{})}
		h.mu.peers[w] = s
	}
	s.inUse = s.inUse || !p.portProbe
	if s.err != nil {
		return nil, nil, s.err
	}
	if len(s.list) < handlesOfPeer && !s.making && (hasWorker || h.tryWorker(p)) {
		hasWorker = false
		h.makeLocked(s, p)
	}
	if len(s.list) == 0 {
		if !s.making {
			delete(h.mu.peers, w)
			return nil, nil, nil
		}
		return nil, s.ready, nil
	}
	s.next++
	got := s.list[s.next%len(s.list)]
	got.users++
	return got, nil, nil
}

// tryWorker reserves a worker if one is free.
func (h *handles) tryWorker(p Peer) bool {
	select {
	case h.workersFor(p) <- struct{}{}:
		return true
	default:
		return false
	}
}

// makeLocked makes one more handle on a reserved worker.
func (h *handles) makeLocked(s *peerHandles, p Peer) {
	s.making = true
	h.wg.Go(func() {
		defer func() { <-h.workersFor(p) }()
		var ah *verbs.AH
		path, err := h.on.path(p)
		if err == nil {
			ah, err = h.on.f.direct.CreateAH(h.on.pd, path)
		}
		h.made(s, p, ah, err)
	})
}

func (h *handles) made(s *peerHandles, p Peer, ah *verbs.AH, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.making = false
	if err == nil && (h.mu.closed || h.mu.peers[wayOf(p)] != s) {
		_ = ah.Close() // dropped while it was made
	} else if err == nil {
		s.list = append(s.list, &handle{ah: ah})
		h.on.f.countsFor(p).handles.Add(1)
	} else if len(s.list) == 0 {
		s.err, s.until = fmt.Errorf("%w: %w", ErrUnreachable, err), time.Now().Add(handleRefusal)
		h.on.f.countsFor(p).unreachable.Add(1)
	}
	select {
	case <-s.ready:
	default:
		close(s.ready)
	}
}

// release gives a handle back.
func (h *handles) release(g *handle) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if g.users--; g.users == 0 && g.dropped {
		_ = g.ah.Close() // nothing names it any more, so nothing can hold it up
	}
}

// drop forgets a peer's handles after an error on the way.
func (h *handles) drop(p Peer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropLocked(wayOf(p))
}

// forget drops all handles: the rail has another address.
func (h *handles) forget() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for w := range h.mu.peers {
		h.dropLocked(w)
	}
}

func (h *handles) dropLocked(w way) {
	s := h.mu.peers[w]
	if s == nil {
		return
	}
	delete(h.mu.peers, w)
	for _, g := range s.list {
		if g.dropped = true; g.users == 0 {
			_ = g.ah.Close()
		}
	}
}

// evictLocked makes room by dropping what has outlived its time, and what only port probes have
// used. The compute ports of a few hundred hosts would otherwise leave no room for transfers.
func (h *handles) evictLocked(now time.Time) bool {
	for w, s := range h.mu.peers {
		expired := now.Sub(s.born) > handleLife || (s.err != nil && now.After(s.until))
		if !s.making && (expired || !s.inUse) {
			h.dropLocked(w)
		}
	}
	return len(h.mu.peers) < maxPeers
}

// Close destroys the handles. No order uses them.
func (h *handles) Close() error {
	h.mu.Lock()
	h.mu.closed = true
	var left []*handle
	for _, s := range h.mu.peers {
		left = append(left, s.list...)
	}
	h.mu.peers = map[way]*peerHandles{}
	h.mu.Unlock()
	h.wg.Wait()
	var errs []error
	for _, g := range left {
		errs = append(errs, g.ah.Close())
	}
	return errors.Join(errs...)
}
