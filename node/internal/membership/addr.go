package membership

import (
	"context"
	"net"
	"net/netip"
	"strings"

	"objstore/internal/base/dnscache"
)

// defaultInternodePort is where --join HOST without a port goes.
const defaultInternodePort = "9002"

// Advertise turns a listen address into one that other nodes reach: an unspecified host becomes the address this
// machine uses towards the member that it joins, else its first global one, else loopback.
// An existing node ignores a route over loopback: it may name itself, and its own name often resolves to 127.0.1.1.
func Advertise(listen, towards string, existing bool) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return listen
	}
	if ip := net.ParseIP(host); host != "" && (ip == nil || !ip.IsUnspecified()) {
		return listen
	}
	return net.JoinHostPort(ownAddress(towards, existing), port)
}

func ownAddress(towards string, existing bool) string {
	if towards != "" {
		if c, err := net.Dial("udp", withPort(towards)); err == nil { // sends nothing: asks the routing table
			defer func() { _ = c.Close() }()
			if a, ok := c.LocalAddr().(*net.UDPAddr); ok && (!existing || !a.IP.IsLoopback()) {
				return a.IP.String()
			}
		}
	}
	addrs, _ := net.InterfaceAddrs() // none known is the same as none there
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() && n.IP.To4() != nil {
			return n.IP.String()
		}
	}
	return "127.0.0.1"
}

// Towards returns the value of --join as IP:PORT, for Advertise. It returns "" if the name does not resolve.
func Towards(ctx context.Context, names *dnscache.Cache, join string) string {
	if join == "" {
		return ""
	}
	addr, _ := names.Resolve(ctx, withPort(join)) // the join reports the error
	return addr
}

// withPort adds the default internode port to a host without one.
func withPort(addr string) string {
	if _, _, err := net.SplitHostPort(addr); err == nil {
		return addr
	}
	return net.JoinHostPort(strings.Trim(addr, "[]"), defaultInternodePort)
}

// HostOf returns the address in host:port, or the zero address if the host is a name.
func HostOf(addr string) netip.Addr {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return netip.Addr{}
	}
	a, err := netip.ParseAddr(host)
	if err != nil {
		return netip.Addr{}
	}
	return a.Unmap()
}
