// Package forwarded decides who sent an HTTP request, and whether they used HTTPS.
//
// Behind a proxy, the connection shows only the proxy. The proxy states the client's address and
// scheme in headers, but any client can send those headers too. So they count only as far as proxies
// in OBJ_TRUSTED_PROXIES wrote them. Proxies.Handler decides once for each request. Policies, links,
// logs and limits then call Of, instead of reading the connection or the headers.
//
// Request.RemoteAddr and Request.TLS stay unchanged. RDMA judges memory by the connection alone.
// A mistake in the list therefore cannot let a client name another host's memory. The limit on
// connections also counts a proxy as one address until a request is verified.
//
// If a trusted proxy states no valid value, a request whose policy needs that value is refused. The
// proxy's own address is usually internal and would gain an Allow, and an absent key would escape a
// Deny. What an unlisted proxy states can only take rights away.
//
// Everything is safe for concurrent use. client.go has the decision's result, proxies.go makes it,
// claim.go has what an unlisted proxy states, and warnings.go remembers the proxies that keep policy
// conditions from working.
package forwarded

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"objstore/internal/oerr"
)

// Client is the sender of a request.
type Client struct {
	// Addr is for limits and logs. If a trusted proxy states no address, it is that proxy's, so
	// policies must use SourceIP. It has no zone and is not IPv4-mapped.
	Addr netip.Addr
	// Remote is Addr with a port, for logs. The port is 0 if a proxy has left it out.
	Remote string
	// Secure says that the client is known to use HTTPS.
	Secure bool
	// Proxied says that the connection comes from a trusted proxy.
	Proxied bool

	noAddress, noScheme bool       // a trusted proxy did not state it
	relayed             bool       // the headers say that Addr is a proxy, but it is not trusted
	claim               *Claim     // of that proxy; may be nil
	peer                netip.Addr // the other end of the connection
	tlsVersion          uint16     // of the connection
	warnings            *warningTable
}

type clientKey struct{}

// Of returns the sender of r. Without a decision by Proxies.Handler, it trusts no proxy.
func Of(r *http.Request) Client {
	if c, ok := r.Context().Value(clientKey{}).(*Client); ok {
		return *c
	}
	return direct(r)
}

// RemoteOf returns Of(r).Remote, without the cost of parsing the address.
func RemoteOf(r *http.Request) string {
	if c, ok := r.Context().Value(clientKey{}).(*Client); ok {
		return c.Remote
	}
	return r.RemoteAddr
}

// NewContext returns a context for a request that the node makes to itself on behalf of c.
func NewContext(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, clientKey{}, &c)
}

// ThroughProxy reports whether a request shows any sign of a proxy, trusted or not. A client can
// make it true, so it may only take rights away.
func ThroughProxy(ctx context.Context, h http.Header) bool {
	c, ok := ctx.Value(clientKey{}).(*Client)
	return (ok && c.Proxied) || namesProxy(h)
}

// direct returns the other end of the connection.
func direct(r *http.Request) Client {
	remote, _ := netip.ParseAddrPort(r.RemoteAddr) // SourceIP refuses the zero address
	c := Client{Addr: canonical(remote.Addr()), Remote: r.RemoteAddr, Secure: r.TLS != nil}
	c.peer = c.Addr
	if c.Secure {
		c.tlsVersion = r.TLS.Version
	}
	return c
}

func canonical(addr netip.Addr) netip.Addr { return addr.Unmap().WithZone("") }

// Scheme returns the scheme of links for this client: "https" or "http".
func (c Client) Scheme() string {
	if c.Secure {
		return "https"
	}
	return "http"
}

// Known reports whether Addr and Scheme are the client's. It records no warning.
func (c Client) Known() (address, scheme bool) {
	address = !c.noAddress && c.Addr.IsValid()
	if c.claim == nil {
		return address, !c.noScheme
	}
	other := slices.ContainsFunc(c.claim.Addresses, func(addr netip.Addr) bool { return addr != c.Addr })
	return address && !other, !c.noScheme && (!c.claim.Plain || !c.Secure)
}

// SourceIP returns the value of aws:SourceIp. Like the other methods for condition keys, it must be
// called only when a policy asks, because it records warnings. If a proxy hides the value, the error
// is PermissionDenied: a guess could gain an Allow or escape a Deny.
func (c Client) SourceIP() (string, error) {
	c.warnIfRelayed()
	switch {
	case c.noAddress:
		return "", c.unknown(NoAddress, c.Addr, "aws:SourceIp, but the proxy sent no valid X-Forwarded-For")
	case !c.Addr.IsValid():
		return "", oerr.Errorf("forwarded", oerr.Internal, "the connection's address %q is not an IP address", c.Remote)
	}
	if host, _, _ := strings.Cut(c.Remote, ":"); strings.Contains(host, ".") {
		return host, nil // IPv4, without an allocation
	}
	return c.Addr.String(), nil
}

// SecureTransport returns the value of aws:SecureTransport.
func (c Client) SecureTransport() (string, error) {
	c.warnIfRelayed()
	switch {
	case c.noScheme:
		return "", c.unknown(NoScheme, c.peer, "aws:SecureTransport, but the proxy sent no valid X-Forwarded-Proto")
	case c.Secure:
		return "true", nil
	}
	return "false", nil
}

// TLSVersion returns the value of s3:TlsVersion, or "" for plain HTTP. No header for it is set by
// every proxy, so one that we chose would usually arrive as the client wrote it.
func (c Client) TLSVersion() (string, error) {
	c.warnIfRelayed()
	switch {
	case c.noScheme || (c.Secure && c.Proxied):
		return "", c.unknown(NoTLSVersion, c.peer, "s3:TlsVersion, which is unknown behind a proxy")
	case c.Secure:
		return strings.TrimPrefix(tls.VersionName(c.tlsVersion), "TLS "), nil
	}
	return "", nil
}

func (c Client) warnIfRelayed() {
	if c.relayed {
		c.warnings.add(Untrusted, c.Addr)
	}
}

func (c Client) unknown(cause Cause, proxy netip.Addr, what string) error {
	c.warnings.add(cause, proxy)
	return oerr.Errorf("forwarded", oerr.PermissionDenied, "a policy has a condition on %s", what)
}
