package client

import (
	"context"
	"net"
	"syscall"
	"testing"
)

func TestOneFailedDialDoesNotGiveUpTheRDMASource(t *testing.T) {
	for failures, wantBound := range []bool{true, true, false} {
		d, left := &dialer{rdmaSource: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}, failures
		_, err := d.choose(t.Context(), func(_ context.Context, from *net.Dialer) (net.Conn, error) {
			if from.LocalAddr != nil && left > 0 {
				left--
				return nil, syscall.EHOSTUNREACH
			}
			conn, _ := net.Pipe()
			return conn, nil
		})
		if err != nil || (d.chosen.Load().LocalAddr != nil) != wantBound {
			t.Errorf("after %d failures: %v, chose %+v", failures, err, d.chosen.Load())
		}
	}
}
