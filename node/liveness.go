package node

import (
	"time"

	"objstore/internal/ident"
	"objstore/internal/wire"
)

// heardWithin is how recent a peer's own probe must be to show that the peer runs. It covers the
// interval between probes in a cluster of 600 nodes.
const heardWithin = time.Minute

// liveness is the hint that all components get about other nodes.
//
// Gossip has its own port. If only that port is closed, gossip calls healthy nodes dead for as long as
// it stays closed, and repair, moves and the controller would skip them for ever. The internode port
// carries the work, so a node that answers there is alive, whatever gossip says.
type liveness struct {
	gossip  func(ident.Node) (alive, known bool)
	allowed func(ident.Node) bool      // false for a node that was removed or shut out, but may still run
	path    func(ident.Node) wire.Path // from this node to the peer's internode port
	heard   func(ident.Node) time.Time // when the peer last probed this node
}

func (s *storage) liveness() liveness {
	return liveness{gossip: s.member.Liveness, allowed: s.member.Allow, path: s.transport.Path, heard: s.transport.Heard}
}

// Alive is false only if gossip calls a node dead and the node does not answer.
func (l liveness) Alive(id ident.Node) bool {
	alive, known := l.gossip(id)
	return alive || !known || l.answers(id)
}

// Running is for garbage collection, which needs to know whether a node may be reading. A node whose
// ports are all closed answers nobody, but can still call others and read their shards.
func (l liveness) Running(id ident.Node) (running, known bool) {
	if l.answers(id) || (time.Since(l.heard(id)) < heardWithin && l.allowed(id)) {
		return true, true
	}
	return l.gossip(id)
}

// losesData reports whether only small packets reach a node. Gossip calls such a node alive.
func (l liveness) losesData(id ident.Node) bool {
	path := l.path(id)
	return path.State == wire.PathUnreachable && path.LargeLost
}

func (l liveness) answers(id ident.Node) bool {
	state := l.path(id).State
	return (state == wire.PathDirect || state == wire.PathRelayed) && l.allowed(id)
}
