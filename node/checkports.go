package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/prometheus/procfs"

	"objstore/internal/base/dnscache"
)

// tcpListen is the state of a listening socket in /proc/net/tcp.
const tcpListen = 10

// checkListeners reports an address that the node could not listen on. It binds none of the ports,
// because the node may hold them or be about to. A port of this user therefore counts as the node's.
func checkListeners(ctx context.Context, cfg Config, names *dnscache.Cache) error {
	own := []listenAddress{{"--internode", &cfg.Internode}, {"--s3", &cfg.S3}, {"--admin", &cfg.Admin}, {"--gossip", &cfg.Gossip}}
	if err := resolveOwn(ctx, names, own...); err != nil {
		return err
	}
	taken := otherUsersPorts()
	for _, a := range own {
		tcp, err := net.ResolveTCPAddr("tcp", *a.address)
		if err != nil {
			return fmt.Errorf("%s: %w", a.flag, err)
		}
		probe, err := net.ListenTCP("tcp", &net.TCPAddr{IP: tcp.IP, Zone: tcp.Zone})
		if err != nil {
			return fmt.Errorf("%s: cannot listen on %s; use an address of this machine (%w)", a.flag, *a.address, err)
		}
		_ = probe.Close() // nothing was accepted
		want := netip.AddrPortFrom(tcp.AddrPort().Addr().Unmap(), tcp.AddrPort().Port())
		for other, holder := range taken {
			if overlap(want, other) {
				return fmt.Errorf("%s: port %d is in use by %s; choose another port", a.flag, tcp.Port, holder)
			}
		}
		taken[want] = a.flag
	}
	return nil
}

// otherUsersPorts describes who listens at each address. Without /proc, it finds nobody.
func otherUsersPorts() map[netip.AddrPort]string {
	taken := map[netip.AddrPort]string{}
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return taken
	}
	v4, _ := proc.NetTCP()  //nolint:staticcheck // the netlink library that replaces it is not worth one check
	v6, _ := proc.NetTCP6() //nolint:staticcheck // the same; the file is missing if IPv6 is off
	for _, socket := range append(v4, v6...) {
		ip, _ := netip.AddrFromSlice(socket.LocalAddr)
		if socket.St == tcpListen && socket.UID != uint64(os.Geteuid()) {
			taken[netip.AddrPortFrom(ip.Unmap(), uint16(socket.LocalPort))] = fmt.Sprintf("a program of user %d (ss -tlnp)", socket.UID)
		}
	}
	return taken
}

// overlap reports whether two listeners exclude each other.
func overlap(a, b netip.AddrPort) bool {
	wildcard := func(ip netip.Addr) bool { return !ip.IsValid() || ip.IsUnspecified() }
	return a.Port() == b.Port() && (a.Addr() == b.Addr() || wildcard(a.Addr()) || wildcard(b.Addr()))
}
