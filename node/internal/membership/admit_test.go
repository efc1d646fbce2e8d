package membership

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"objstore/cluster"
	"objstore/internal/base/dnscache"
	"objstore/node/internal/storage/folder"
)

func TestAMemberMayBeRunningUnlessItsNameIsKnownNotToExist(t *testing.T) {
	for failure, want := range map[*net.DNSError]bool{{IsTimeout: true}: true, {IsTemporary: true}: true, {IsNotFound: true}: false} {
		names := dnscache.NewWithLookup(0, func(context.Context, string, string) ([]netip.Addr, error) { return nil, failure })
		m := New(&Identity{Seeds: folder.Seeds{2: "n2.test:9002"}, Names: names}, cluster.NewState().View, nil, slog.New(slog.DiscardHandler))
		if got := NewAdmitter(m, nil, nil, nil).running(t.Context(), 2); got != want {
			t.Errorf("after %#v: running is %t", failure, got)
		}
	}
}
