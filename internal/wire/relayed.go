package wire

// Relayed reports whether the connection passes through a third node.
func (c *Conn) Relayed() bool { return c.via != 0 }
