package wire

// RetireAll retires every open connection that Dial has made (see Retired), and makes the probes
// reconnect. It is for a change of certificates, and interrupts nothing.
func (ps *Paths) RetireAll() {
	for _, p := range ps.all() {
		p.mu.Lock()
		for c := range p.mu.conns {
			c.retired.Store(true)
		}
		p.mu.Unlock()
		p.reprobe()
	}
}

// Retiring returns the number of retired connections that are still open.
func (ps *Paths) Retiring() (open int) {
	for _, p := range ps.all() {
		p.mu.Lock()
		for c := range p.mu.conns {
			if c.retired.Load() {
				open++
			}
		}
		p.mu.Unlock()
	}
	return open
}

// CloseRetired closes each retired connection after its last call, without waiting for a new call to notice it.
func (c *Client) CloseRetired() {
	for _, l := range c.links() {
		l.mu.Lock()
		l.upLocked()
		l.mu.Unlock()
	}
}
