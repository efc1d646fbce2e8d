// Package partition cuts a test's own TCP connection off without closing it. Some kernels require CAP_NET_ADMIN for that.
package partition

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// DropIncoming makes the kernel discard every packet for a socket.
func DropIncoming(conn *net.TCPConn) error {
	socket, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var attachErr error
	err = socket.Control(func(fd uintptr) {
		attachErr = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
			&unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}})
	})
	return errors.Join(err, attachErr)
}
