package wire

import (
	"context"
	"sync"
	"time"
)

// callContext is the context of a handler that serves a remote call. It behaves like one from
// context.WithDeadline, but starts its timer only when Done is called. A handler that answers from
// memory never waits, and the timer would be an eighth of its cost.
type callContext struct {
	parent   context.Context
	deadline time.Time
	reply    *reqBuf // room for a header, then the ReplyBuffer; nil if none was taken
	pools    *reqPools
	mu       struct {
		sync.Mutex
		timed  context.Context // nil until needed
		cancel context.CancelFunc
		ended  bool // the handler has returned
	}
}

func (c *callContext) timedLocked() context.Context {
	if c.mu.timed == nil {
		c.mu.timed, c.mu.cancel = context.WithDeadline(c.parent, c.deadline)
		if c.mu.ended {
			c.mu.cancel()
		}
	}
	return c.mu.timed
}

func (c *callContext) Deadline() (time.Time, bool) { return c.deadline, true }

func (c *callContext) Done() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.timedLocked().Done()
}

func (c *callContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.timed == nil && !c.mu.ended && c.parent.Err() == nil && time.Until(c.deadline) > 0 {
		return nil
	}
	return c.timedLocked().Err()
}

// Value asks the timed context if there is one, so that derived contexts attach to it without a goroutine.
func (c *callContext) Value(key any) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.timed == nil {
		return c.parent.Value(key)
	}
	return c.mu.timed.Value(key)
}

func (c *callContext) end() {
	c.mu.Lock()
	c.mu.ended = true
	cancel := c.mu.cancel
	c.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}
