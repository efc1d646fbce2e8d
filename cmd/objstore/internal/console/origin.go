package console

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"objstore/cmd/objstore/internal/console/ui"
)

// encrypted reports whether the browser uses HTTPS, with this node or with a proxy on this machine.
func encrypted(r *http.Request) bool {
	return r.TLS != nil || fromThisMachine(r) && strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https")
}

// local reports whether the browser is on this machine, or behind a tunnel to it. A proxy on this machine connects in the
// same way, so the names that the browser used must be loopback too.
func local(r *http.Request) bool {
	if origin := r.Header.Get("Origin"); origin != "" {
		if u, err := url.Parse(origin); err != nil || !ui.IsLoopback(u.Hostname()) {
			return false
		}
	}
	return fromThisMachine(r) && ui.IsLoopback(browserHost(r).Hostname())
}

// fromThisMachine reports whether the connection stays off the network. A local connection to an address other than loopback
// has that address at both ends.
func fromThisMachine(r *http.Request) bool {
	addr, own := peer(r), adminPort(r)
	return addr.IsLoopback() || own != nil && addr == own.AddrPort().Addr().Unmap().WithZone("")
}

// peer returns the address of the connection's other end, or the zero address.
func peer(r *http.Request) netip.Addr {
	addr, _ := netip.ParseAddrPort(r.RemoteAddr) // the zero value is not loopback
	return addr.Addr().Unmap().WithZone("")
}

// browserHost returns the host and port in the browser's address bar.
func browserHost(r *http.Request) *url.URL { return &url.URL{Host: r.Host} }

// adminPort returns the address on which the node received r.
func adminPort(r *http.Request) *net.TCPAddr {
	addr, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return addr
}
