package forwarded

import (
	"iter"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Only these two headers count. A proxy that sets them usually passes Forwarded and X-Real-Ip on as
// the client wrote them.
const (
	headerFor   = "X-Forwarded-For"
	headerProto = "X-Forwarded-Proto"
)

// Proxies holds the networks of the trusted proxies.
//
// Each proxy appends the address of its own peer to X-Forwarded-For. So the list is read from the
// right, for as long as its writer is trusted. With the proxies 10.0.0.1 and 10.0.0.2, a connection
// from 10.0.0.2 with "10.9.9.9, 203.0.113.7, 10.0.0.1" comes from 203.0.113.7, which made up the rest.
//
// Invariant: if every trusted proxy appends to X-Forwarded-For, and the first one sets or appends to
// X-Forwarded-Proto, no header lets a client change its address or pass plain HTTP off as HTTPS.
type Proxies struct {
	networks []netip.Prefix
	warnings warningTable
}

// New returns Proxies that trust the given networks, which may be none.
func New(networks []netip.Prefix) *Proxies { return &Proxies{networks: networks} }

// Handler returns a handler that decides who sent each request, and then calls next.
func (p *Proxies) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c := p.decide(r); c.Proxied || c.relayed { // otherwise, Of finds the same without a copy of r
			r = r.WithContext(NewContext(r.Context(), c))
		}
		next.ServeHTTP(w, r)
	})
}

func (p *Proxies) decide(r *http.Request) Client {
	c := direct(r)
	c.warnings = &p.warnings
	if !p.trusts(c.peer) {
		if c.relayed = namesProxy(r.Header); c.relayed {
			c.claim = readClaim(r.Header, 0)
		}
		return c
	}
	c.Proxied, c.noAddress = true, true
	hops := 0 // the trusted proxies that stated something
	for entry := range backward(r.Header[headerFor]) {
		if !p.trusts(c.Addr) {
			c.relayed = true
			c.claim = readClaim(r.Header, hops)
			break
		}
		hops++
		remote, ok := parseAddress(entry)
		if c.noAddress = !ok; c.noAddress {
			break
		}
		c.Addr, c.Remote = remote.Addr(), remote.String()
	}
	c.Secure, c.noScheme = statedScheme(r.Header[headerProto], max(hops, 1))
	if hops > 1 && imitatesProto(r.Header) {
		c.Secure = false
	}
	return c
}

// imitatesProto reports whether a header is named like X-Forwarded-Proto, but with an underscore.
// An outer proxy passes that on as the client wrote it. An inner nginx, which must accept underscores
// for user metadata, then takes it for the outer proxy's header, and passes it on too.
func imitatesProto(h http.Header) bool {
	return h["X_forwarded_proto"] != nil || h["X-Forwarded_proto"] != nil || h["X_forwarded-Proto"] != nil
}

func (p *Proxies) trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(p.networks, func(network netip.Prefix) bool { return network.Contains(addr) })
}

// statedScheme reads X-Forwarded-Proto. Proxies replace it, append to it or pass it on, so the first
// proxy's value is one of the last hops values, and nothing says which. All of them must be https.
func statedScheme(lines []string, hops int) (secure, unknown bool) {
	for entry := range backward(lines) {
		if !strings.EqualFold(entry, "https") {
			return false, !strings.EqualFold(entry, "http")
		}
		hops--
		if hops == 0 {
			break
		}
	}
	return len(lines) > 0, len(lines) == 0
}

// backward yields the entries of a header's comma-separated lines, last first. It knows no quotes
// and skips no empty entry: either would let a client's text take the place of a proxy's.
func backward(lines []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, line := range slices.Backward(lines) {
			for end := len(line); end >= 0; {
				comma := strings.LastIndexByte(line[:end], ',')
				if !yield(strings.Trim(line[comma+1:end], " \t")) {
					return
				}
				end = comma
			}
		}
	}
}

// parseAddress reads an entry of X-Forwarded-For. Some proxies add a port, or brackets.
func parseAddress(entry string) (netip.AddrPort, bool) {
	addr, err := netip.ParseAddr(entry)
	remote := netip.AddrPortFrom(addr, 0)
	if err != nil {
		if strings.HasSuffix(entry, "]") {
			entry += ":0"
		}
		remote, err = netip.ParseAddrPort(entry)
	}
	addr = canonical(remote.Addr())
	return netip.AddrPortFrom(addr, remote.Port()), err == nil && !addr.IsUnspecified()
}

// namesProxy reports whether the headers say that a proxy has passed the request on.
func namesProxy(h http.Header) bool {
	for _, name := range [...]string{headerFor, headerProto, "Forwarded", "Via", "X-Real-Ip"} {
		if len(h[name]) > 0 {
			return true
		}
	}
	return false
}
