package httpserver

import (
	"net"
	"syscall"

	"golang.org/x/net/netutil"

	"objstore/internal/wire"
)

// limitListener is netutil.LimitListener with connections that still expose their socket, which the S3 edge needs to
// probe RDMA clients. Only one goroutine may call Accept, as http.Server does.
func limitListener(l net.Listener, connections int) net.Listener {
	inner := &recordingListener{Listener: l}
	return socketListener{netutil.LimitListener(inner, connections), inner}
}

// recordingListener remembers the socket that it accepted last.
type recordingListener struct {
	net.Listener
	last syscall.Conn
}

func (l *recordingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	l.last, _ = c.(syscall.Conn)
	return c, err
}

type socketListener struct {
	net.Listener
	inner *recordingListener
}

func (l socketListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil || l.inner.last == nil {
		return c, err
	}
	return socketConn{&wire.BatchConn{Conn: c}, l.inner.last}, nil
}

type socketConn struct {
	*wire.BatchConn // for gatherWrites
	socket          syscall.Conn
}

func (c socketConn) SyscallConn() (syscall.RawConn, error) { return c.socket.SyscallConn() }
