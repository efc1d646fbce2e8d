package rc

import (
	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/shard/dc"
)

// reserve makes room for one more connection of a user. At the end of its share, the one that it
// has not used for longest gives way: clients that were restarted leave theirs behind.
func (c *Connections) reserve(user string) (fair.Lease, error) {
	c.mu.Lock()
	if c.mu.closed {
		c.mu.Unlock()
		return fair.Lease{}, dc.ErrDown
	}
	if place, ok := c.places.TryAcquire(user, 1); ok {
		c.mu.Unlock()
		return place, nil
	}
	var eldest *entry
	var id ident.ID
	for i, e := range c.mu.by {
		if e.user == user && e.busy == 0 && (eldest == nil || e.used.Before(eldest.used)) {
			eldest, id = e, i
		}
	}
	delete(c.mu.by, id)
	c.mu.Unlock()
	if eldest == nil {
		return fair.Lease{}, ErrTooMany
	}
	eldest.link.Retire(errRoom)
	return eldest.place, nil
}

// forget takes a connection that has ended off the list.
func (c *Connections) forget(id ident.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.mu.by[id]; e != nil {
		delete(c.mu.by, id)
		e.place.Release()
	}
}
