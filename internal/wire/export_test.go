package wire

// CloseIdle closes the connections on which no call is waiting, as their idle timeout would.
func (c *Client) CloseIdle() {
	for _, l := range c.links() {
		l.mu.Lock()
		s := l.mu.up
		l.mu.Unlock()
		if s != nil {
			s.failIdle()
		}
	}
}

// Relaying returns the number of connections that this node relays for others.
func (ps *Paths) Relaying() int {
	ps.relaying.mu.Lock()
	defer ps.relaying.mu.Unlock()
	return ps.relaying.total
}
