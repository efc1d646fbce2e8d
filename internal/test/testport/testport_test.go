package testport

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

// Without the reservation, 500 ports from the default ephemeral range almost always include a duplicate.
func TestReservedPortsAreDistinct(t *testing.T) {
	seen := map[string]bool{}
	for range 500 {
		addr := Reserve(t)
		if seen[addr] {
			t.Fatalf("%s was reserved twice", addr)
		}
		seen[addr] = true
	}
}

func TestServerCanRestartOnReservedPort(t *testing.T) {
	addr := Reserve(t)
	for range 2 {
		if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("dial without a listener: %v; want connection refused", err)
		}
		listener, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(conn.Close(), listener.Close()); err != nil {
			t.Fatal(err)
		}
	}
}
