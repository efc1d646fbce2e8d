package newcomers

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
)

// Others keep their places.
func TestWhoCrowdsTheListMakesRoom(t *testing.T) {
	const most = 64
	s := New(most)
	conn := func(from string) *fakeConn {
		return &fakeConn{from: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(from))}
	}
	other := conn("10.0.0.9:1")
	s.Add(other)
	var crowd []*fakeConn
	for i := range 3 * most {
		crowd = append(crowd, conn(fmt.Sprintf("[fd00::1:%x]:7", i))) // one stranger's own network
		s.Add(crowd[i])
	}
	open := 0
	for i, c := range crowd {
		if c.closed == 0 {
			open++
		} else if c.closed != 1 || i >= 2*most+1 {
			t.Errorf("connection %d was closed %d times", i, c.closed)
		}
	}
	if other.closed != 0 || open != most-1 {
		t.Errorf("the other one was closed %d times, and %d of the crowd are open", other.closed, open)
	}
	s.Remove(other)
	for _, c := range crowd {
		s.Remove(c)
	}
	if n := s.Len(); n != 0 {
		t.Errorf("%d are left", n)
	}
}

type fakeConn struct {
	net.Conn
	from   net.Addr
	closed int
}

func (c *fakeConn) RemoteAddr() net.Addr { return c.from }
func (c *fakeConn) Close() error         { c.closed++; return nil }
