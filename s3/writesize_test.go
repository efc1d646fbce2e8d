package s3

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"golang.org/x/sys/unix"
)

func TestWritesGrowOnlyWithTheSendBuffer(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	conn, err := net.DialTCP("tcp", nil, server.Listener.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	r := httptest.NewRequestWithContext(context.WithValue(t.Context(), connKey{}, conn), http.MethodGet, "/", nil)

	// Linux gives a new loopback connection a buffer of megabytes, unless net.ipv4.tcp_wmem forbids it.
	socket, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var buffer int
	controlErr := socket.Control(func(fd uintptr) { buffer, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF) })
	if err := errors.Join(err, controlErr); err != nil {
		t.Fatal(err)
	}
	if got := writeSize(r); buffer > 1<<20 && (got <= writePiece || got > buffer/3) {
		t.Errorf("with a send buffer of %d bytes: %d bytes, want more than %d and at most a third", buffer, got, writePiece)
	}
	if got := writeSize(r.WithContext(t.Context())); got != writePiece {
		t.Errorf("without a socket: %d bytes, want %d", got, writePiece)
	}
	if err := conn.SetWriteBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	if got := writeSize(r); got != writePiece {
		t.Errorf("with a small send buffer: %d bytes, want %d", got, writePiece)
	}
}
