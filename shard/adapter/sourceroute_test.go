package adapter

import (
	"net/netip"
	"testing"
)

// The tests of shard/internal/clientport look routes up in a network namespace.

func FuzzParseRoute(f *testing.F) {
	message := routeRequest(netip.MustParseAddr("10.1.0.1"), netip.MustParseAddr("10.50.0.9"), 3)
	for _, kind := range []byte{2, 24} { // NLMSG_ERROR and RTM_NEWROUTE
		message[4] = kind
		f.Add(append([]byte(nil), message...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if route, err := parseRoute(b); err != nil && route != (SourceRoute{}) {
			t.Errorf("%+v came with the error %v", route, err)
		}
	})
}
