package dnscache

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
)

// endingContext ends between two calls of Err.
type endingContext struct {
	context.Context
	callsLeft int
}

func (c *endingContext) Err() error {
	c.callsLeft--
	if c.callsLeft < 0 {
		return context.Canceled
	}
	return nil
}

// The port is invalid, so each attempt fails at once and sends nothing. If the dial waits without
// an attempt, synctest reports a deadlock.
func TestADialEndsWheneverItIsCancelled(t *testing.T) {
	addrs := slices.Repeat([]netip.Addr{netip.MustParseAddr("127.0.0.1")}, maxAddresses)
	synctest.Test(t, func(t *testing.T) {
		for calls := range 3 * maxAddresses {
			if _, err := dialAny(&endingContext{t.Context(), calls}, new(net.Dialer), addrs, "65536"); err == nil {
				t.Fatal("an invalid port was dialled")
			}
		}
	})
}
