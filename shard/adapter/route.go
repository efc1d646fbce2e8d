package adapter

import (
	"net"
	"net/netip"

	"objstore/internal/verbs"
)

// Match rates a source GID for a destination. A larger value is better, so callers can compare ports.
type Match uint8

const (
	MatchNone   Match = iota // the GID cannot reach the destination
	MatchFamily              // same address family; a router may connect them
	MatchSubnet              // the destination is in the GID's subnet
	MatchRoute               // the kernel's route to the destination uses this address
)

// Route holds what the host knows about reaching one destination. The kernel resolves a RoCE destination only on the
// network interface of the source GID, so a port with several VLANs must send from the right one.
type Route struct {
	Dest    netip.Addr
	From    netip.Addr     // source address of the kernel's route; invalid without a route
	Subnets []netip.Prefix // the host's addresses, with their prefix lengths
}

// RouteTo looks a destination up in the kernel's tables. It sends nothing, but makes several system calls: use it once for
// each connection or address handle, not for each transfer.
func RouteTo(dest verbs.GID) Route {
	const rocePort = 4791
	r := Route{Dest: dest.Addr(), Subnets: Subnets()}
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(r.Dest, rocePort)))
	if err != nil {
		return r
	}
	if local, ok := conn.LocalAddr().(*net.UDPAddr); ok {
		r.From = local.AddrPort().Addr().Unmap()
	}
	_ = conn.Close() // nothing was written
	return r
}

// Subnets lists the host's addresses with their prefix lengths. It is empty if the kernel does not tell.
func Subnets() []netip.Prefix {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	var subnets []netip.Prefix
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			subnets = append(subnets, p)
		}
	}
	return subnets
}

// Source picks the best entry of the given type from a port's GID table; the first one wins a tie.
func (r Route) Source(table []verbs.GIDEntry, kind verbs.GIDType) (verbs.GIDEntry, Match) {
	var source verbs.GIDEntry
	best := MatchNone
	for _, e := range table {
		if m := r.match(e); e.Type == kind && m > best {
			source, best = e, m
		}
	}
	return source, best
}

func (r Route) match(e verbs.GIDEntry) Match {
	addr := e.GID.Addr()
	switch {
	case e.GID.IsZero():
		return MatchNone
	case e.Type == verbs.GIDTypeIB: // IP routes do not apply; the upper 64 bits are the subnet prefix
		if netip.PrefixFrom(addr, 64).Contains(r.Dest) {
			return MatchSubnet
		}
		return MatchFamily
	case addr.Is4() != r.Dest.Is4() || e.GID.LinkLocal() != verbs.GIDFromAddr(r.Dest).LinkLocal():
		return MatchNone
	case addr == r.From:
		return MatchRoute
	}
	for _, subnet := range r.Subnets {
		if subnet.Addr() == addr && subnet.Contains(r.Dest) {
			return MatchSubnet
		}
	}
	return MatchFamily
}
