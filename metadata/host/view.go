package host

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// viewCache lets all queries between two writes of the state store share one Pebble snapshot. Opening and closing a
// snapshot each lock the store's mutex, and closing can also run the compaction picker.
//
// An iterator per query would avoid the mutex too, but it seeks in every level, while Get stops at the first match.
type viewCache struct {
	mu struct {
		sync.Mutex
		current *view // nil if there was no query since the last write
	}
}

// view is a snapshot with one reference for each query that reads it, and one while it is current.
type view struct {
	snapshot *pebble.Snapshot
	refs     atomic.Int64
}

// acquire returns a view of everything that was written before the last invalidate. The caller releases it.
func (c *viewCache) acquire(db *pebble.DB) *view {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.current == nil {
		c.mu.current = &view{snapshot: db.NewSnapshot()}
		c.mu.current.refs.Store(1)
	}
	c.mu.current.refs.Add(1)
	return c.mu.current
}

// invalidate makes later queries use a new snapshot. Call it after every write, before announcing that write.
func (c *viewCache) invalidate() error {
	c.mu.Lock()
	v := c.mu.current
	c.mu.current = nil
	c.mu.Unlock()
	if v == nil {
		return nil
	}
	return v.release()
}

func (v *view) release() error {
	if v.refs.Add(-1) > 0 {
		return nil
	}
	return v.snapshot.Close()
}
