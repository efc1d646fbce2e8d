package store

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"

	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// abortable is an open writer as others see it.
type abortable interface {
	// cancel ends the writer with this error unless it is past the point of return; it does not wait.
	cancel(err error)
	// about returns what it writes, which nobody may change.
	about() *shard.Spec
}

// claims makes sure that one operation at a time, a writer or a delete, works on a shard. Writers and deletes have
// separate limits, so that garbage collection cannot make a write fail. Writers that have paused have a third limit, so
// that slow clients cannot either.
type claims struct {
	max      int           // writers
	rejected atomic.Int64  // writers
	deletes  chan struct{} // one token for each delete that holds a claim or waits for its shard
	paused   *fair.Pool    // one unit for each writer that has paused, shared among gateways
	mu       struct {
		sync.Mutex
		held    map[rowKey]*claim
		writers int // in held, and never paused
	}
}

type claim struct {
	writer abortable     // nil for a delete
	gone   chan struct{} // made by the first who waits
	paused fair.Lease    // held from the first pause on
}

func newClaims(limit, paused int) *claims {
	c := &claims{max: limit, deletes: make(chan struct{}, max(limit/4, 1)), paused: fair.New(int64(paused))}
	c.mu.held = map[rowKey]*claim{}
	return c
}

// take claims the shard for writer w.
func (c *claims) take(key rowKey, w abortable) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.held[key] != nil {
		return oerr.Errorf("store.claim", oerr.InProgress, "shard %s.%d has a writer", key.blob(), key.index())
	}
	if c.mu.writers >= c.max {
		c.rejected.Add(1)
		return oerr.Errorf("store.claim", oerr.Busy, "%d writers are open", c.max)
	}
	c.mu.held[key] = &claim{writer: w}
	c.mu.writers++
	return nil
}

// pause counts the writer that holds the claim on key among those that have paused.
func (c *claims) pause(key rowKey, gateway ident.Node) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.mu.held[key]
	if h.paused.Size() > 0 {
		return nil
	}
	var ok bool
	if h.paused, ok = c.paused.TryAcquire(strconv.Itoa(int(gateway)), 1); !ok {
		c.rejected.Add(1)
		return oerr.Errorf("store.claim", oerr.Busy, "node %d has its share of the drive's %d paused writers", gateway, c.paused.Capacity())
	}
	c.mu.writers--
	return nil
}

// takeOver claims the shard for a delete: it waits for room, cancels an open writer and waits until that is gone.
//
// The caller must have queued or released its earlier claims. The drive then releases them, so a call that deletes more
// shards than there is room for does not wait for itself.
func (c *claims) takeOver(ctx context.Context, key rowKey, abandoned revocation) (err error) {
	select {
	case c.deletes <- struct{}{}:
	case <-abandoned:
		return errRevoked
	case <-ctx.Done():
		return oerr.E("store.claim", oerr.KindOf(ctx.Err()), ctx.Err())
	}
	defer func() {
		if err != nil {
			<-c.deletes
		}
	}()
	for {
		c.mu.Lock()
		held := c.mu.held[key]
		if held == nil {
			c.mu.held[key] = &claim{}
			c.mu.Unlock()
			return nil
		}
		if held.gone == nil {
			held.gone = make(chan struct{})
		}
		gone, w := held.gone, held.writer
		c.mu.Unlock()
		if w != nil {
			w.cancel(oerr.E("store.writer", oerr.Canceled, fmt.Errorf("shard %s.%d was deleted", key.blob(), key.index())))
		}
		select {
		case <-gone:
		case <-abandoned:
			return errRevoked
		case <-ctx.Done():
			return oerr.E("store.claim", oerr.KindOf(ctx.Err()), ctx.Err())
		}
	}
}

// holder says whether a shard is claimed, and returns its writer; nil for a delete.
func (c *claims) holder(key rowKey) (w abortable, held bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.mu.held[key]
	if h == nil {
		return nil, false
	}
	return h.writer, true
}

func (c *claims) release(key rowKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.mu.held[key]
	if h == nil {
		panic("store: a claim was released twice")
	}
	delete(c.mu.held, key)
	switch {
	case h.paused.Size() > 0:
		h.paused.Release()
	case h.writer != nil:
		c.mu.writers--
	default:
		<-c.deletes // never blocks: the claim has a token
	}
	if h.gone != nil {
		close(h.gone)
	}
}

func (c *claims) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.held)
}

// cancelAll cancels every open writer and returns a channel that closes when one of the claims has gone; nil when
// there are none.
func (c *claims) cancelAll(err error) <-chan struct{} {
	c.mu.Lock()
	var first chan struct{}
	var ws []abortable
	for _, h := range c.mu.held {
		if h.gone == nil {
			h.gone = make(chan struct{})
		}
		first = h.gone
		if h.writer != nil {
			ws = append(ws, h.writer)
		}
	}
	c.mu.Unlock()
	for _, w := range ws {
		w.cancel(err)
	}
	return first
}
