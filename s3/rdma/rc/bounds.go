package rc

import (
	"objstore/internal/ident"
	"objstore/shard/dc"
)

// reserve makes room for one more connection of a key. At the key's limit, the one that it has not used for longest gives
// way: clients that were restarted leave theirs behind. At the limit of all, nobody's does.
func (c *Connections) reserve(key string) error {
	c.mu.Lock()
	if c.mu.closed {
		c.mu.Unlock()
		return dc.ErrDown
	}
	var eldest *entry
	var id ident.ID
	if c.mu.ofKey[key] >= c.limit/2 {
		for i, e := range c.mu.by {
			if e.owner.AccessKey == key && e.busy == 0 && (eldest == nil || e.used.Before(eldest.used)) {
				eldest, id = e, i
			}
		}
		if eldest == nil {
			c.mu.Unlock()
			return ErrTooMany
		}
		c.forgetLocked(id)
	}
	if c.mu.all >= c.limit {
		c.mu.Unlock()
		return ErrTooMany
	}
	c.mu.ofKey[key]++
	c.mu.all++
	c.mu.Unlock()
	if eldest != nil {
		eldest.link.Retire(errRoom)
	}
	return nil
}

// unreserve gives the room of a connection back that was not made.
func (c *Connections) unreserve(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unreserveLocked(key)
}

func (c *Connections) unreserveLocked(key string) {
	c.mu.all--
	if c.mu.ofKey[key]--; c.mu.ofKey[key] == 0 {
		delete(c.mu.ofKey, key)
	}
}

// forget takes a connection that has ended off the list.
func (c *Connections) forget(id ident.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgetLocked(id)
}

func (c *Connections) forgetLocked(id ident.ID) {
	if e := c.mu.by[id]; e != nil {
		delete(c.mu.by, id)
		c.unreserveLocked(e.owner.AccessKey)
	}
}
