package httpserver

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/base/fair"
	"objstore/internal/edge/pace"
)

// Limits on the input that a closing connection discards.
const (
	lingerTime  = 10 * time.Second
	lingerBytes = 64 << 20
)

// tailTime is how long the unsent end of a response takes at the minimum rate.
const tailTime = 30 * time.Second

// lingerListener gives TCP connections a lingering close (RFC 9112, section 9.6). Closing a socket with unread input
// resets it, and a client that is still sending oversized headers or a refused body then never sees the response.
type lingerListener struct {
	net.Listener
	open   context.Context // done once the listener is closed, so that lingering never delays a shutdown
	cancel context.CancelFunc
	unsent *fair.Pool    // the budget of pace.Conn
	idle   time.Duration // how long a client may take nothing
}

func newLingerListener(l net.Listener, unsent *fair.Pool, idle time.Duration) *lingerListener {
	open, cancel := context.WithCancel(context.Background())
	return &lingerListener{l, open, cancel, unsent, idle}
}

func (l *lingerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn, err
	}
	paced, err := pace.NewConn(tcp, l.unsent)
	if err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	return lingerConn{paced, l.open, l.idle}, nil
}

func (l *lingerListener) Close() error {
	l.cancel()
	return l.Listener.Close()
}

type lingerConn struct {
	*pace.Conn
	listening context.Context
	idle      time.Duration
}

// Close first waits until the kernel has sent the last response, so that its memory counts towards the listener's limit.
// It then blocks for up to lingerTime if there is unread input. net/http pauses for half a second before it closes the
// connection of a refused request, so a client that is still sending has input queued by then.
func (c lingerConn) Close() error {
	if c.listening.Err() != nil {
		return c.TCPConn.Close() // the kernel sends the rest, also after the process has ended
	}
	stop := context.AfterFunc(c.listening, func() { _ = c.TCPConn.Close() })
	defer stop()
	c.AwaitSent(c.idle + tailTime)
	if c.hasUnreadInput() && c.CloseWrite() == nil && c.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.CopyN(io.Discard, c.TCPConn, lingerBytes) // the connection is closed however this ends
	}
	return c.Conn.Close()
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

// paceResponses lets the S3 handler find the pace.Conn of a request, also through the console.
func paceResponses(srv *http.Server) {
	outer := srv.ConnContext
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if socket, ok := fairConnOf(c).Conn.(lingerConn); ok {
			ctx = pace.NewContext(ctx, socket.Conn)
		}
		return outer(ctx, c)
	}
}
