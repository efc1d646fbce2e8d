package firststart

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"objstore/internal/base/dnscache"
)

// CheckLoopback refuses to listen on a loopback address if one of the members is on another machine.
//
// Debian and Ubuntu map a machine's own name to 127.0.1.1. A node that is given its name thus listens
// where no other machine can connect, although the name leads the others to the right one.
func CheckLoopback(ctx context.Context, names *dnscache.Cache, internode, gossip string, members ...string) error {
	ctx, cancel := context.WithTimeout(ctx, standingTimeout)
	defer cancel()
	for _, own := range [][2]string{{"--internode", internode}, {"--gossip", gossip}} {
		ip := listenIP(ctx, names, own[1])
		if !ip.IsLoopback() {
			continue
		}
		for _, member := range members {
			if ips, err := names.Addresses(ctx, member); err == nil && !slices.ContainsFunc(ips, isLocal) {
				return loopbackError(own[0], own[1], ip, "the member at "+member)
			}
		}
	}
	return nil
}

// CheckOwnName is CheckLoopback for the founder of a cluster, which knows no member yet. It refuses only
// the addresses that distributions give to a machine's own name, so that nodes can still share a machine.
func CheckOwnName(ctx context.Context, names *dnscache.Cache, internode, gossip string) error {
	for _, own := range [][2]string{{"--internode", internode}, {"--gossip", gossip}} {
		host, _, _ := net.SplitHostPort(own[1])
		if _, err := netip.ParseAddr(host); err == nil || host == "localhost" {
			continue
		}
		if ip := listenIP(ctx, names, own[1]); slices.Contains([]string{"127.0.1.1", "127.0.0.1", "::1"}, ip.String()) {
			return loopbackError(own[0], own[1], ip, "other machines")
		}
	}
	return nil
}

// listenIP returns the IP address that a listener on address gets. It is invalid if that is unknown, or all addresses.
func listenIP(ctx context.Context, names *dnscache.Cache, address string) netip.Addr {
	resolved, _ := names.Resolve(ctx, address) // the start reports a name that does not resolve
	ip, _ := netip.ParseAddrPort(resolved)
	return ip.Addr().Unmap()
}

func loopbackError(flag, address string, ip netip.Addr, who string) error {
	return fmt.Errorf("%s %s would listen on the loopback address %s, which %s cannot reach: "+
		"give this machine's IP address on the cluster's network, or correct the name in /etc/hosts", flag, address, ip, who)
}
