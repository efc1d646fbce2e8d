package s3

import (
	"net/http"

	"golang.org/x/sys/unix"
)

// writeSize returns how many bytes of a response body to write under one deadline.
//
// Large writes cost less CPU time, but a slow client must be able to take each write within the idle timeout. Linux wakes a
// blocked writer only when a third of the socket's send buffer is free. A write that fits in that space is therefore no harder
// for the client than a small one. The kernel enlarges the buffer for fast connections only.
func writeSize(r *http.Request) int {
	conn, ok := clientConnection(r).(probedConn)
	if !ok {
		return writePiece
	}
	var buffer int
	// If either call fails, buffer stays below the minimum.
	_ = conn.socket.Control(func(fd uintptr) { buffer, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF) })
	return max(writePiece, buffer/4)
}
