// Package addressbook resolves node numbers to addresses, and finds the other nodes after addresses have changed.
//
// The cluster map holds each node's addresses, but updating it needs a Raft quorum, and a quorum needs addresses.
// Nodes therefore also tell each other directly where they listen. Such a hint overrides the map until the map has
// the same start ID. A node stores only hints that it got first-hand, at most one per node. Addresses that it hears
// second-hand are only dialled. Hints never decide identity: TLS checks the node number on every connection.
//
// A Book is safe for concurrent use.
//
//	book.go      the Book, and how it resolves a node
//	message.go   the request and reply of wire.MethodAddresses
//	discover.go  when and whom a node calls
//	register.go  recording this node's addresses in the cluster map
package addressbook

import (
	"log/slog"
	"maps"
	"slices"
	"sync"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
)

// Config holds what a Book needs. Seeds, Member, Names and OnChange are optional.
type Config struct {
	Self        cluster.Node // this process: number, name, start ID and advertised addresses
	Credentials *pki.Credentials
	View        func() *cluster.View  // the newest cluster map; New does not call it
	Seeds       map[ident.Node]string // internode addresses of nodes that are not in the map yet
	Member      string                // HOST:PORT of any member, from --join
	Names       *dnscache.Cache
	// OnChange is called when a hint changes a node's addresses. It must not block.
	OnChange func(ident.Node)
	Log      *slog.Logger
}

// Book is one node's address book.
type Book struct {
	cfg  Config
	wake chan struct{} // holds one pending request for Run to look for work
	mu   struct {
		sync.RWMutex
		hints map[ident.Node]hint
		greet map[ident.Node]bool // nodes that came back and may not know this node's address
	}
}

// hint is what a node last said about itself.
type hint struct {
	location
	superseded bool // the map has had this location, so the map is at least as new from now on
}

// New returns a book without hints. Register Handle for wire.MethodAddresses, and call Run.
func New(cfg Config) *Book {
	b := &Book{cfg: cfg, wake: make(chan struct{}, 1)}
	b.mu.hints, b.mu.greet = map[ident.Node]hint{}, map[ident.Node]bool{}
	return b
}

// Resolve returns a node's internode address. It does not block.
func (b *Book) Resolve(id ident.Node) (addr string, ok bool) {
	at, _ := b.locate(b.cfg.View(), id)
	return at.Internode, at.Internode != ""
}

// locate returns where a node is believed to be, and whether that comes from a hint. The zero location means unknown.
func (b *Book) locate(v *cluster.View, id ident.Node) (at location, hinted bool) {
	b.mu.RLock()
	h, hasHint := b.mu.hints[id]
	b.mu.RUnlock()
	n := v.Nodes[id]
	switch {
	case removed(v, id):
		return location{}, false
	case hasHint && (!h.superseded || n == nil || displaced(n)):
		return h.location, true
	case n == nil:
		return location{Internode: b.cfg.Seeds[id]}, false
	case displaced(n):
		return location{Gossip: n.Gossip}, false
	}
	return locationOf(n), false
}

// Peers lists the other nodes in ascending order.
func (b *Book) Peers() []ident.Node { return b.peers(b.cfg.View()) }

// peers lists the other nodes that the map, the seeds or a hint names, except removed ones.
func (b *Book) peers(v *cluster.View) []ident.Node {
	ids := slices.AppendSeq(slices.Collect(maps.Keys(v.Nodes)), maps.Keys(b.cfg.Seeds))
	b.mu.RLock()
	ids = slices.AppendSeq(ids, maps.Keys(b.mu.hints))
	b.mu.RUnlock()
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id ident.Node) bool { return id == b.cfg.Self.ID || removed(v, id) })
}

// GossipSeeds returns the gossip addresses of the other nodes. Hinted ones come first because they answered recently.
func (b *Book) GossipSeeds() []string {
	var fresh, rest []string
	v := b.cfg.View()
	for _, id := range b.peers(v) {
		if at, hinted := b.locate(v, id); hinted {
			fresh = append(fresh, at.Gossip)
		} else if at.Gossip != "" {
			rest = append(rest, at.Gossip)
		}
	}
	return append(fresh, rest...)
}

// record stores what a node said about itself over an authenticated connection.
func (b *Book) record(id ident.Node, at location) {
	v := b.cfg.View()
	if id == b.cfg.Self.ID || id > cluster.MaxNodes || removed(v, id) {
		return
	}
	before, _ := b.locate(v, id)
	b.mu.Lock()
	b.mu.hints[id] = hint{location: at}
	b.mu.Unlock()
	b.ViewChanged()
	if before.Internode == at.Internode && before.Gossip == at.Gossip {
		return
	}
	if before.Internode != "" && before.Internode != at.Internode {
		b.cfg.Log.Info("a node has a new address", "node", id, "old", before.Internode, "new", at.Internode)
	}
	if b.cfg.OnChange != nil {
		b.cfg.OnChange(id)
	}
}

// ViewChanged must be called after the cluster map has changed. It does not block.
func (b *Book) ViewChanged() {
	v := b.cfg.View()
	b.mu.Lock()
	for id, h := range b.mu.hints {
		if n := v.Nodes[id]; n != nil && locationOf(n) == h.location {
			b.mu.hints[id] = hint{location: h.location, superseded: true}
		}
	}
	b.mu.Unlock()
	retry.Signal(b.wake)
}

// LivenessChanged must be called when gossip sees a node come or go. A node that comes back may have missed an address
// change, and cannot answer this node until it is told. It does not block.
func (b *Book) LivenessChanged(id ident.Node, alive bool) {
	b.mu.Lock()
	if alive && id <= cluster.MaxNodes {
		b.mu.greet[id] = true
	} else {
		delete(b.mu.greet, id)
	}
	b.mu.Unlock()
	retry.Signal(b.wake)
}

func removed(v *cluster.View, id ident.Node) bool {
	n := v.Nodes[id]
	return (n != nil && n.Removed) || v.Excluded(id)
}
