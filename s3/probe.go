package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/base/retry"
	"objstore/internal/edge/clientwait"
)

// interimResponse is the probe. Every HTTP/1.1 client must skip it (RFC 9110, 15.2), but minio-cpp does so only for
// status 100 without headers, which ResponseWriter cannot send once headers are set. A TCP keepalive would not do: a
// closed socket whose FIN was lost acknowledges one, whereas it answers data with a reset.
const interimResponse = "HTTP/1.1 100 Continue\r\n\r\n"

const (
	tcpEstablished = 1                     // tcpi_state
	maxAckPoll     = 16 * time.Millisecond // the kernel has no event for an acknowledgement
)

var errClientClosed = errors.New("the client closed its connection")

// connKey is the context key under which ConfigureServer stores the net.Conn.
type connKey struct{}

// probedConn implements clientwait.Connection. It may be used only before the handler begins its response.
type probedConn struct {
	conn   net.Conn
	socket syscall.RawConn
}

// clientConnection returns the request's connection, or nil unless that is HTTP/1.1 on a TCP socket.
func clientConnection(r *http.Request) clientwait.Connection {
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	transport := conn
	if secure, ok := conn.(*tls.Conn); ok {
		transport = secure.NetConn()
	}
	raw, ok := transport.(syscall.Conn)
	if !ok || r.Proto != "HTTP/1.1" || conn.LocalAddr().Network() != "tcp" {
		return nil
	}
	socket, err := raw.SyscallConn()
	if err != nil {
		return nil
	}
	return probedConn{conn, socket}
}

// acknowledged reports whether the peer has acknowledged all that was written. It fails unless both directions are open.
func (c probedConn) acknowledged() (bool, error) {
	var info *unix.TCPInfo
	var infoErr error
	err := c.socket.Control(func(fd uintptr) { info, infoErr = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if err = errors.Join(err, infoErr); err != nil {
		return false, err
	}
	if info.State != tcpEstablished {
		return false, errClientClosed
	}
	return info.Unacked == 0 && info.Notsent_bytes == 0, nil
}

func (c probedConn) Check() error {
	_, err := c.acknowledged()
	return err
}

func (c probedConn) Probe(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	if err := c.conn.SetWriteDeadline(deadline); err != nil {
		return err
	}
	if _, err := io.WriteString(c.conn, interimResponse); err != nil {
		// No response can follow a partial one. Close would wait for the client to read.
		return errors.Join(err, c.socket.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RDWR) }))
	}
	if err := c.conn.SetWriteDeadline(time.Time{}); err != nil {
		return err
	}
	const first = 250 * time.Microsecond
	for wait := first; ; wait = retry.Next(wait, first, maxAckPoll) {
		if done, err := c.acknowledged(); done || err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		<-time.After(wait)
	}
}
