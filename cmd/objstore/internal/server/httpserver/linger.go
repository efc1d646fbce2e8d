package httpserver

import (
	"context"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// Limits on the input that a closing connection discards.
const (
	lingerTime  = 10 * time.Second
	lingerBytes = 64 << 20
)

// lingerListener gives TCP connections a lingering close (RFC 9112, section 9.6). Closing a socket with unread input
// resets it, and a client that is still sending oversized headers or a refused body then never sees the response.
type lingerListener struct {
	net.Listener
	open   context.Context // done once the listener is closed, so that lingering never delays a shutdown
	cancel context.CancelFunc
}

func newLingerListener(l net.Listener) *lingerListener {
	open, cancel := context.WithCancel(context.Background())
	return &lingerListener{l, open, cancel}
}

func (l *lingerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if tcp, ok := conn.(*net.TCPConn); ok {
		return lingerConn{tcp, l.open}, err
	}
	return conn, err
}

func (l *lingerListener) Close() error {
	l.cancel()
	return l.Listener.Close()
}

type lingerConn struct {
	*net.TCPConn
	listening context.Context
}

// Close blocks for up to lingerTime if there is unread input. net/http pauses for half a second before it closes the
// connection of a refused request, so a client that is still sending has input queued by then.
func (c lingerConn) Close() error {
	if c.listening.Err() == nil && c.hasUnreadInput() && c.CloseWrite() == nil && c.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
		stop := context.AfterFunc(c.listening, func() { _ = c.SetReadDeadline(time.Now()) })
		defer stop()
		_, _ = io.CopyN(io.Discard, c.TCPConn, lingerBytes) // the connection is closed however this ends
	}
	return c.TCPConn.Close()
}

func (c lingerConn) hasUnreadInput() bool {
	socket, err := c.SyscallConn()
	if err != nil {
		return false
	}
	var unread int
	controlErr := socket.Control(func(fd uintptr) { unread, err = unix.IoctlGetInt(int(fd), unix.SIOCINQ) })
	return controlErr == nil && err == nil && unread > 0
}
