package direct

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"

	"objstore/internal/verbs"
)

// pace bounds the bytes that are ordered for one client and not yet accounted for, over all nodes: k of them writing to
// one port at once would have its switch pause it. Who waits is served in order.
type pace struct {
	mu struct {
		sync.Mutex
		by map[paceKey]*paced
	}
}

// paceKey is one user at a client's port. Clients state their own rates, so users share no limit.
type paceKey struct {
	gid  verbs.GID
	lid  uint16
	user string
}

type paced struct {
	bytes *semaphore.Weighted
	limit int64
	users int
}

func newPace() *pace {
	p := &pace{}
	p.mu.by = map[paceKey]*paced{}
	return p
}

// take waits for n bytes. Call the function once when nothing of them is in flight any more.
// The limit applies from when the client has nothing in flight. An order above it goes alone.
func (p *pace) take(ctx context.Context, key paceKey, n, limit int64) (give func(), err error) {
	p.mu.Lock()
	x := p.mu.by[key]
	if x == nil {
		x = &paced{bytes: semaphore.NewWeighted(limit), limit: limit}
		p.mu.by[key] = x // until its last user leaves
	}
	x.users++
	p.mu.Unlock()
	n = min(n, x.limit)
	if err := x.bytes.Acquire(ctx, n); err != nil {
		p.leave(key, x)
		return nil, err
	}
	return func() {
		x.bytes.Release(n)
		p.leave(key, x)
	}, nil
}

func (p *pace) leave(key paceKey, x *paced) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if x.users--; x.users == 0 {
		delete(p.mu.by, key)
	}
}
