package s3

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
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

	// Linux gives a new loopback connection a large buffer, because its segments are large.
	if got := writeSize(r); got <= writePiece {
		t.Errorf("with a large send buffer: %d bytes, want more than %d", got, writePiece)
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
