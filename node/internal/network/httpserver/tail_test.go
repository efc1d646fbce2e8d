package httpserver

import (
	"context"
	"io"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/test/patience"
)

// tailBytes is more than a small receive buffer takes, and less than the kernel queues at once.
const tailBytes = 24 << 10

// answerSlowClient ends a verified request whose client has not read its response. The listener has
// room for eight connections.
func answerSlowClient(t *testing.T, protectFor time.Duration) (l *fairListener, client net.Conn, served *fairConn) {
	t.Helper()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l = newFairListener(newLingerListener(inner, fair.New(1<<20), time.Minute), 8, slog.New(slog.DiscardHandler))
	l.tailTime = protectFor
	t.Cleanup(func() { l.Close() })
	client, served = answer(t, l, tailBytes)
	if served.Conn.(lingerConn).Unsent() == 0 {
		t.Fatal("the client's kernel took the whole response")
	}
	return l, client, served
}

// answer accepts a connection of "user", and ends one request on it with a response of n bytes.
func answer(t *testing.T, l *fairListener, n int) (client net.Conn, served *fairConn) {
	t.Helper()
	dialer := net.Dialer{Control: func(_, _ string, socket syscall.RawConn) error {
		return socket.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 2048) })
	}}
	client, err := dialer.DialContext(context.Background(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_ = client.SetDeadline(time.Now().Add(patience.Limit))
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	served = accepted.(*fairConn)
	t.Cleanup(func() {
		client.Close()
		abort(served.Conn)
	})
	served.accepted = time.Time{} // past newConnGrace
	_ = served.SetDeadline(time.Now().Add(patience.Limit))
	if !served.claim("user") {
		t.Fatal("the request was refused")
	}
	if _, err := served.Write(make([]byte, n)); err != nil {
		t.Fatal(err)
	}
	served.endRequest()
	return client, served
}

func TestAFullListenerLetsASlowClientReadTheEndOfItsResponse(t *testing.T) {
	l, client, served := answerSlowClient(t, time.Hour)
	_, idle := answer(t, l, 0)
	for range 20 {
		answer(t, l, 0)
	}
	served.endRequest() // as Close does before it lingers
	for range 20 {
		answer(t, l, 0)
	}
	if !idle.removed() {
		t.Error("an idle connection was spared")
	}
	if n, err := io.ReadFull(client, make([]byte, tailBytes)); err != nil {
		t.Fatalf("read %d of %d bytes: %v", n, tailBytes, err)
	}
	if !served.claim("other") {
		t.Fatal("the next request was refused")
	}
	served.endRequest()
	if l.protected.Used() != 0 {
		t.Errorf("%d places are protected without a request", l.protected.Used())
	}
}

func TestAFullListenerEvictsAClientThatNeverReadsTheEndOfItsResponse(t *testing.T) {
	l, _, served := answerSlowClient(t, time.Millisecond)
	for range 8 {
		answer(t, l, 0)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
	defer cancel()
	share, err := l.protected.Acquire(ctx, "user", l.protected.Largest())
	if err != nil {
		t.Fatalf("the protection does not end: %v", err)
	}
	share.Release()
	for range 8 {
		answer(t, l, 0)
	}
	if !served.removed() {
		t.Error("the connection was protected twice")
	}
}
