package control

import (
	"time"

	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/network/transport"
)

// gossipLag is how much later than its internode port the gossip port of a returning peer may be
// found to work. Until then, a gossip port that seems broken says nothing.
const gossipLag = 10 * time.Second

// describeLinks turns this node's view of its peers into its report. RDMA has a report of its own.
func describeLinks(links []transport.Link, now time.Time) (reaches []ident.Node, broken []condition.Link) {
	settled := map[ident.Node]bool{}
	for _, l := range links {
		if l.Port == transport.PortInternode {
			settled[l.Peer] = now.Sub(l.Since) >= gossipLag
			if l.State == wire.PathDirect || l.State == wire.PathRelayed {
				reaches = append(reaches, l.Peer)
			}
		}
	}
	for _, l := range links {
		relayed := l.State == wire.PathRelayed
		if (relayed || l.State == wire.PathUnreachable) && l.Port != transport.PortRDMA && (l.Port == transport.PortInternode || settled[l.Peer]) {
			broken = append(broken, condition.Link{Peer: l.Peer, Port: l.Port, Relayed: relayed, Why: l.Why, LargeLost: l.LargeLost})
		}
	}
	return reaches, broken
}

// unresolvedPeers lists the peers whose host names this node cannot resolve.
func unresolvedPeers(links []transport.Link) (peers []condition.Unresolved) {
	for _, l := range links {
		if l.Lookup.Err != nil {
			peers = append(peers, condition.Unresolved{Peer: l.Peer, Why: l.Lookup.Err.Error(), Known: l.Lookup.Known})
		}
	}
	return peers
}
