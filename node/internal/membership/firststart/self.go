package firststart

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// isOwnAddress reports whether cfg.Member can only lead to this node. Its port is open but does not answer before the
// join, so the join would wait for itself. A name that also has other addresses may lead to a member.
func isOwnAddress(ctx context.Context, cfg Config) bool {
	if cfg.Member == cfg.Self.Internode {
		return true
	}
	_, port, err := net.SplitHostPort(cfg.Member)
	if err != nil || port != strconv.Itoa(int(cfg.Listener.Port())) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, standingTimeout)
	defer cancel()
	ips, err := cfg.Names.Addresses(ctx, cfg.Member)
	bound := cfg.Listener.Addr().Unmap()
	return err == nil && !slices.ContainsFunc(ips, func(ip netip.Addr) bool {
		ip = ip.Unmap()
		own := ip == bound || (bound.IsUnspecified() && isLocal(ip))
		return !own
	})
}

func isLocal(ip netip.Addr) bool {
	addrs, _ := net.InterfaceAddrs() // without them, the join goes ahead
	return ip.IsLoopback() || slices.ContainsFunc(addrs, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip.AsSlice())
	})
}
