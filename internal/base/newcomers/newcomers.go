// Package newcomers keeps the connections of a port whose other ends have not shown yet who they are, within a number. There is
// always room for one more: where all places are taken, the oldest connection of whoever has most of them is closed. So who says nothing
// takes places from himself, and a peer that shows who it is needs no more than a round trip or two.
package newcomers

import (
	"net"
	"net/netip"
	"sync"
)

const net6 = 64 // bits of an IPv6 address that one newcomer may have many of

// Conn is a connection, or a request on one. It must be comparable.
type Conn interface {
	RemoteAddr() net.Addr
	Close() error
}

// List has the connections. It is safe for concurrent use.
type List struct {
	mu struct {
		sync.Mutex
		max  int
		open []newcomer // oldest first
	}
}

// New returns an empty list with room for max connections.
func New(max int) *List {
	l := &List{}
	l.SetMax(max)
	return l
}

// SetMax changes the capacity. Lowering it closes nothing: the list shrinks as connections are removed.
func (l *List) SetMax(max int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.max = max
}

type newcomer struct {
	conn Conn
	from netip.Prefix
}

// Add takes a connection in. Where there are too many, it closes another one and returns that.
func (l *List) Add(c Conn) (out Conn) {
	l.mu.Lock()
	l.mu.open = append(l.mu.open, newcomer{c, Origin(c.RemoteAddr())})
	if len(l.mu.open) > l.mu.max {
		at := l.crowderLocked()
		out = l.mu.open[at].conn
		l.mu.open = append(l.mu.open[:at], l.mu.open[at+1:]...)
	}
	l.mu.Unlock()
	if out != nil {
		_ = out.Close() // it ends whoever waits for it; there is nobody to tell
	}
	return out
}

// Len is how many there are.
func (l *List) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.open)
}

// crowderLocked finds the oldest connection of whoever has most.
func (l *List) crowderLocked() int {
	count := map[netip.Prefix]int{}
	for _, x := range l.mu.open {
		count[x.from]++
	}
	at := 0
	for i, x := range l.mu.open {
		if count[x.from] > count[l.mu.open[at].from] {
			at = i
		}
	}
	return at
}

// Remove forgets a connection that has shown who it is, or has ended. One that is not in the list is no error.
func (l *List) Remove(c Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, x := range l.mu.open {
		if x.conn == c {
			l.mu.open = append(l.mu.open[:i], l.mu.open[i+1:]...)
			return
		}
	}
}

// Origin is who a connection comes from: its IPv4 address or its IPv6 network.
func Origin(a net.Addr) netip.Prefix {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Prefix{}
	}
	addr := tcp.AddrPort().Addr().Unmap().WithZone("")
	bits := addr.BitLen()
	if addr.Is6() {
		bits = net6
	}
	p, err := addr.Prefix(bits)
	if err != nil {
		return netip.Prefix{}
	}
	return p
}
