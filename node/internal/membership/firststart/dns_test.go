package firststart

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
)

func TestAJoinWaitsForItsChecksWhileTheMembersNameDoesNotResolve(t *testing.T) {
	m := newMember(t, false)
	cfg := m.invite(newConfig(t, "n2"))
	host, _, err := net.SplitHostPort(m.addr)
	must(t, err)
	var lookups atomic.Int32
	cfg.Member = strings.Replace(m.addr, host, "n1.test", 1)
	cfg.Names = dnscache.NewWithLookup(time.Hour, func(context.Context, string, string) ([]netip.Addr, error) {
		if lookups.Add(1) == 1 {
			return nil, &net.DNSError{IsTimeout: true}
		}
		return []netip.Addr{netip.MustParseAddr(host)}, nil
	})
	wantError(t, checkMember(t.Context(), cfg, pki.Token{}), "DNS lookup of n1.test failed")
	_, err = start(t.Context(), cfg)
	must(t, err)
}
