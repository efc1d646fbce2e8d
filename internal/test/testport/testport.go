// Package testport reserves TCP ports for tests.
package testport

import (
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"
)

// Reserve returns a loopback address whose TCP port the kernel assigns to no other socket until the test ends.
// Any process can listen on the address, close the listener and listen again. Connections are refused in between.
//
// The reservation is a bound socket that never listens. Linux lets a listener share its port if both set SO_REUSEADDR,
// which net.Listen does.
func Reserve(tb testing.TB) string {
	tb.Helper()
	check := func(err error) {
		tb.Helper()
		if err != nil {
			tb.Fatalf("reserve a port: %v", err)
		}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(err)
	tb.Cleanup(func() { check(unix.Close(fd)) })
	check(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	check(unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	name, err := unix.Getsockname(fd)
	check(err)
	bound, ok := name.(*unix.SockaddrInet4)
	if !ok {
		tb.Fatalf("reserve a port: unexpected address type %T", name)
	}
	return netip.AddrPortFrom(netip.AddrFrom4(bound.Addr), uint16(bound.Port)).String()
}
