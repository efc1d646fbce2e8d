package console

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"objstore/console/internal/ui"
	"objstore/internal/edge/forwarded"
)

// encrypted reports whether the browser uses HTTPS: with this node, with a trusted proxy, or with a
// proxy on this machine. The last needs no listing, because it decides nothing about policies.
func encrypted(r *http.Request) bool {
	client := forwarded.Of(r)
	return client.Secure || (!client.Proxied && fromThisMachine(r) && strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https"))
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

// fromThisMachine reports whether the request stays off the network, before and after any trusted proxy.
func fromThisMachine(r *http.Request) bool {
	connection, _ := netip.ParseAddrPort(r.RemoteAddr) // the zero value is not loopback
	return isThisMachine(r, connection.Addr().Unmap().WithZone("")) && isThisMachine(r, peer(r))
}

// isThisMachine knows that a local connection to an address other than loopback has that address at both ends.
func isThisMachine(r *http.Request, addr netip.Addr) bool {
	own := adminPort(r)
	return addr.IsLoopback() || (own != nil && addr == own.AddrPort().Addr().Unmap().WithZone(""))
}

// peer returns the browser's address, or the zero address.
func peer(r *http.Request) netip.Addr { return forwarded.Of(r).Addr }

// browserHost returns the host and port in the browser's address bar.
func browserHost(r *http.Request) *url.URL { return &url.URL{Host: r.Host} }

// adminPort returns the address on which the node received r.
func adminPort(r *http.Request) *net.TCPAddr {
	addr, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return addr
}
