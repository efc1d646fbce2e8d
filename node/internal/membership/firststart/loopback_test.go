package firststart

import (
	"context"
	"net/netip"
	"os"
	"testing"

	"objstore/internal/base/dnscache"
)

// debianNames answers as the machine n2 does if /etc/hosts is as Debian installs it.
func debianNames() *dnscache.Cache {
	hosts := map[string]string{"n1": "192.0.2.1", "n2": "127.0.1.1", "n2.example": "192.0.2.2", "localhost": "127.0.0.1", "rehearsal": "127.0.0.2"}
	return dnscache.NewWithLookup(0, func(_ context.Context, _, host string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr(hosts[host])}, nil
	})
}

func TestALoopbackListenerIsRefusedIfAMemberIsElsewhere(t *testing.T) {
	for _, c := range []struct {
		internode, gossip, member string
		joins, founds             bool
	}{
		{"n2:9002", ":7946", "n1:9002", false, false},
		{":9002", "n2:7946", "192.0.2.1:9002", false, false},
		{"127.0.0.1:9002", ":7946", "n1:9002", false, true},
		{"localhost:9002", ":7946", "n1:9002", false, true},
		{"n2.example:9002", "n2.example:7946", "n1:9002", true, true},
		{":9002", "0.0.0.0:7946", "n1:9002", true, true},
		{"rehearsal:9002", "rehearsal:7946", "127.0.0.3:9002", true, true},
	} {
		if err := CheckLoopback(t.Context(), debianNames(), c.internode, c.gossip, c.member); (err == nil) != c.joins {
			t.Errorf("%+v: joining gives %v", c, err)
		}
		if err := CheckOwnName(t.Context(), debianNames(), c.internode, c.gossip); (err == nil) != c.founds {
			t.Errorf("%+v: founding gives %v", c, err)
		}
	}
}

func TestAJoinFromLoopbackWritesNothing(t *testing.T) {
	cfg := newConfig(t, "n2")
	cfg.Names = debianNames()
	cfg.Member = "n1:9002" // never dialled, since there is no token
	_, err := Join(t.Context(), cfg)
	wantError(t, err, "loopback address 127.0.1.1")
	if files, _ := os.ReadDir(cfg.Dirs[0]); len(files) > 0 {
		t.Errorf("the folder holds %v", files)
	}
}
