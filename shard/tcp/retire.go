package tcp

import (
	"maps"
	"slices"

	"objstore/internal/wire"
)

// CloseRetired closes the idle connections that would not be used again (wire.Retired).
func (c *Client) CloseRetired() {
	c.mu.Lock()
	peers := slices.Collect(maps.Values(c.mu.peers))
	c.mu.Unlock()
	for _, p := range peers {
		var retired []*link
		p.mu.Lock()
		p.mu.idle = slices.DeleteFunc(p.mu.idle, func(l *link) bool {
			gone := wire.Retired(l.conn)
			if gone {
				retired = append(retired, l)
			}
			return gone
		})
		p.mu.Unlock()
		for _, l := range retired {
			p.drop(l)
		}
	}
}
