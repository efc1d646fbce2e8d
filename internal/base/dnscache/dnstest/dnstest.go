// Package dnstest tests that the client of a service outside the cluster outlasts its name servers.
package dnstest

import (
	"context"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/base/dnscache"
)

// OutlastsNameServers checks a client while lookups are slow, and then while they get no answer.
// Every name resolves to 127.0.0.1. newClient returns a function that makes one call on a new
// connection. It runs in simulated time, so the server must be started beforehand.
func OutlastsNameServers(t *testing.T, newClient func(*testing.T, *dnscache.Cache) (call func() error)) {
	synctest.Test(t, func(t *testing.T) {
		var silent atomic.Bool
		lookup := func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
			if silent.Load() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			<-time.After(10 * time.Second) // the third server answers
			return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
		}
		call := newClient(t, dnscache.NewWithLookup(dnscache.ServicePatience, lookup))
		for i := range 3 {
			if err := call(); err != nil {
				t.Errorf("call %d: %v", i+1, err)
			}
			<-time.After(time.Hour)
			silent.Store(true)
		}
		err := newClient(t, dnscache.NewWithLookup(dnscache.ServicePatience, lookup))()
		if err == nil || !strings.Contains(err.Error(), "DNS lookup of") {
			t.Errorf("without any address: got %v, want an error that names DNS", err)
		}
		<-time.After(time.Hour) // the lookups end
	})
}
