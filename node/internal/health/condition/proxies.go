package condition

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"objstore/admin"
	"objstore/internal/edge/forwarded"
	"objstore/internal/ident"
)

// maxNamedPeers bounds the addresses in a notice, because any client can add its own.
const maxNamedPeers = 3

// proxyNotices names the proxies behind which address and TLS conditions do not see the client.
// The advice has no command to copy: only the operator knows whether a peer really is a proxy.
func (a *advisor) proxyNotices() (notices []finding) {
	for _, kind := range []struct {
		cause        forwarded.Cause
		text, advice string // text takes the peers
	}{
		{forwarded.Untrusted, "a policy's address or TLS condition met forwarding headers from %s, which OBJ_TRUSTED_PROXIES does not list",
			"If that is your own proxy, the condition must allow it as well as its clients: check that it sets X-Forwarded-For and X-Forwarded-Proto, " +
				"add it to OBJ_TRUSTED_PROXIES on every node, and restart them one by one. " +
				"Any client can send such headers, so never list an address that you do not run."},
		{forwarded.NoAddress, "a policy's address condition refused requests from the trusted proxy %s, which sent no valid X-Forwarded-For",
			"Make the proxy append the client's address to that header. Programs on the proxy's own host must go through it too."},
		{forwarded.NoScheme, "a policy's TLS condition refused requests from the trusted proxy %s, which sent no valid X-Forwarded-Proto",
			"Make the proxy set that header to http or https. Programs on the proxy's own host must go through it too."},
		{forwarded.NoTLSVersion, "a policy's condition on s3:TlsVersion refused requests from the trusted proxy %s, because the client's version is unknown",
			"Set the lowest TLS version in the proxy, and use aws:SecureTransport in the policy."},
	} {
		nodes, peers := a.proxyWarnings(kind.cause)
		if len(nodes) == 0 {
			continue
		}
		subject := enumerate("node", a.names(nodes))
		notices = append(notices, notice(admin.KindProxy, subject, "on "+subject+", "+fmt.Sprintf(kind.text, peers),
			say("%s This warning ends %.0f minutes after the last such request.", kind.advice, forwarded.WarningLifetime.Minutes())))
	}
	return notices
}

// proxyWarnings returns the nodes that report a cause, and its busiest peers as text.
func (a *advisor) proxyWarnings(cause forwarded.Cause) (nodes []ident.Node, text string) {
	requests := map[netip.Addr]int64{}
	var peers []netip.Addr
	for _, id := range a.v.Members() {
		for _, w := range a.in.Reports[id].Proxies {
			if w.Cause != cause {
				continue
			}
			if !slices.Contains(peers, w.Peer) {
				peers = append(peers, w.Peer)
			}
			requests[w.Peer] += w.Requests
			nodes = append(nodes, id)
		}
	}
	slices.SortFunc(peers, func(x, y netip.Addr) int { return cmp.Or(cmp.Compare(requests[y], requests[x]), x.Compare(y)) })
	for i, peer := range peers {
		switch {
		case i == maxNamedPeers:
			return slices.Compact(nodes), text + " and others"
		case i > 0:
			text += ", "
		}
		text += peer.String()
	}
	return slices.Compact(nodes), text
}
