package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

// ErrNotRevoked means that the adapter failed to revoke a memory key, so a node may still access the
// buffer. The request was not repeated. Do not reuse or unmap the memory until Buffer.Close succeeds.
var ErrNotRevoked = errors.New("the memory key could not be revoked")

// lastingKey is a registration of a whole region with one rail, which requests use in turn.
type lastingKey struct {
	mr     atomic.Pointer[verbs.MR] // nil until it is worth registering
	leased chan struct{}            // holds a token while a request uses mr
	sliced atomic.Int64             // bytes that requests have registered instead of mr

	exported atomic.Pointer[verbs.MR] // for the caller's tokens
}

// minSliceCost is the fixed cost of a registration, as the bytes that take as long to pin.
const minSliceCost = 1 << 20

// worthRegistering reports whether a request of n bytes should register the whole region. Pinning
// 100 GB again after each revocation would stall reads of a few MiB, so requests register their
// slices until those have cost as much. The caller holds the key.
func (k *lastingKey) worthRegistering(n, regionBytes int) bool {
	if k.sliced.Add(int64(max(n, minSliceCost))) < int64(regionBytes) {
		return false
	}
	k.sliced.Store(0)
	return true
}

func (k *lastingKey) tryLease() bool {
	select {
	case k.leased <- struct{}{}:
		return true
	default:
		return false
	}
}

// lease is one request's exclusive use of a memory key.
//
// A request may have to revoke its key (see sendLeased). That would break any other transfer with the
// same key, and its node would penalize the client for a bad token. So a key serves one request at
// a time. The first request takes the buffer's lasting key, and concurrent ones register their own
// slice for as long as they run. The key of the caller's own tokens is never leased (see export).
// The pieces of one object count as one request (see sharedKeys).
type lease struct {
	region    *region
	rail      *adapter
	key       *lastingKey // nil if the request does not hold it
	shared    *sharedKey  // nil unless mr belongs to it
	mr        *verbs.MR   // nil before register and after revoke
	start, n  int         // the request's bytes within the region
	temporary bool        // mr covers only those
}

// lease reserves a key for the first n bytes of b. Call register before each use, and release.
func (b *Buffer) lease(ctx context.Context, rail *adapter, n int) (*lease, error) {
	r, key := b.region, b.region.keys[rail]
	l := &lease{region: r, rail: rail, start: b.start, n: n}
	if rail != r.home && rail.bytes.Load() == 0 {
		return l, nil // the rail may lead to no node, so nothing stays pinned for it
	}
	if b.shared != nil && b.shared.join(l) {
		return l, nil
	}
	if !key.tryLease() {
		if l.register(r.wantsRelaxed()) == nil {
			return l, nil
		}
		select { // at the memlock limit, requests take turns
		case key.leased <- struct{}{}:
		case <-ctx.Done():
			return nil, unsentError{oerr.Wrap("client.request", context.Cause(ctx))}
		}
	}
	l.key, l.mr = key, key.mr.Load()
	return l, nil
}

// register makes a registration unless the lease has one.
func (l *lease) register(relaxed bool) (err error) {
	if l.mr != nil {
		return nil
	}
	if l.key != nil && l.key.worthRegistering(l.n, l.region.size) {
		if l.mr, err = l.region.registerAll(l.rail, relaxed); err == nil {
			l.temporary = false
			l.key.mr.Store(l.mr)
			return nil
		}
	}
	l.temporary = true
	l.mr, err = l.region.register(l.rail, l.start, l.n, relaxed)
	return err
}

// offset is where the request's bytes begin in l.mr.
func (l *lease) offset() int {
	if l.temporary {
		return 0
	}
	return l.start
}

// revoke makes all tokens of the key invalid. Only the next use registers the memory again, so a
// failure to do that cannot fail a read that is complete.
func (l *lease) revoke() error {
	if l.shared != nil {
		return l.shared.revoke(l)
	}
	if l.mr == nil {
		return nil
	}
	old := l.mr
	l.mr = nil
	if !l.temporary {
		l.key.mr.Store(nil)
	}
	l.rail.revoked.Store(true)
	if err := l.region.deregister(l.rail, old); err != nil {
		return fmt.Errorf("%w: %w", ErrNotRevoked, err)
	}
	return nil
}

func (l *lease) release() {
	if l.shared != nil {
		l.shared.leave(l, false)
	}
	if l.temporary && l.mr != nil {
		_ = l.region.deregister(l.rail, l.mr) // no node uses the key, and Buffer.Close tries again
	}
	if l.key != nil {
		<-l.key.leased
	}
}

// registerAll registers the whole region with a rail.
func (r *region) registerAll(rail *adapter, relaxed bool) (*verbs.MR, error) {
	mr, err := r.register(rail, 0, r.size, relaxed)
	if rail != r.home {
		r.c.spares.add(r)
	} else if errors.Is(err, syscall.ENOMEM) && r.c.spares.unpin() {
		return r.register(rail, 0, r.size, relaxed)
	}
	return mr, err
}

// spareKeys tracks the open regions that may have lasting keys on other rails than their home.
//
// Each registration counts against the memlock limit, even of the same memory. So that a second rail
// does not halve what a program can allocate, those keys are given up when a buffer needs the room.
type spareKeys struct {
	mu      sync.Mutex // held while unpinning, so that Buffer.Close waits for that
	regions map[*region]struct{}
}

func (s *spareKeys) add(r *region) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.regions[r] = struct{}{}
}

func (s *spareKeys) remove(r *region) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.regions, r)
}

// unpin deregisters the spare keys that no request is using, and reports whether there were any.
func (s *spareKeys) unpin() (freed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r := range s.regions {
		for rail, key := range r.keys {
			if rail == r.home || !key.tryLease() {
				continue
			}
			if mr := key.mr.Swap(nil); mr != nil && r.deregister(rail, mr) == nil {
				freed = true
			}
			<-key.leased
		}
	}
	return freed
}
