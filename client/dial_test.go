package client

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"testing"

	"objstore/internal/verbs"
)

// railAt returns a RoCE rail that has only an address.
func railAt(address string) *adapter {
	rail := &adapter{}
	rail.state.Store(&portState{port: verbs.Port{LinkLayer: verbs.LinkEthernet},
		gid: verbs.GIDEntry{GID: verbs.GIDFromAddr(netip.MustParseAddr(address))}})
	return rail
}

func TestOneFailedDialDoesNotGiveUpTheRDMASource(t *testing.T) {
	for failures, wantBound := range []bool{true, true, false} {
		d, left := &dialer{rail: railAt("127.0.0.2")}, failures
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
