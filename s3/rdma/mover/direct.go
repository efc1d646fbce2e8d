package mover

import (
	"context"
	"net/netip"
	"sync/atomic"

	"objstore/internal/ident"
	"objstore/s3/rdma"
	"objstore/shard"
	"objstore/shard/dc"
	"objstore/shard/dc/direct"
)

// directCounts are what the GETs of this node did while direct placement was on.
type directCounts struct {
	all, partly, none atomic.Int64 // GETs that succeeded: their bytes were placed by nodes, some of them, none
	placed, moved     atomic.Int64 // their body bytes: placed by nodes, written by this node

	detours [shard.Detours]atomic.Int64 // moved, and the bytes of GETs that did not qualify
}

// DirectStats counts since the start.
type DirectStats struct {
	All, Partly, None int64 // successful GETs of which nodes placed every byte, some, or none
	PlacedBytes       int64 // of successful GETs, placed by nodes
	MovedBytes        int64 // of successful GETs, written by this node as the one that was asked
	Orders            direct.GatewayStats
	NotPlacedBytes    map[string]int64 // of all successful GETs by DC, by reason
}

// DirectStats returns the counts now; false when direct placement is off.
func (s *Server) DirectStats() (DirectStats, bool) {
	if s.deps.Direct == nil {
		return DirectStats{}, false
	}
	c := &s.directed
	notPlaced := map[string]int64{}
	for why := shard.NoDetour + 1; why < shard.Detours; why++ {
		notPlaced[why.String()] = c.detours[why].Load()
	}
	return DirectStats{All: c.all.Load(), Partly: c.partly.Load(), None: c.none.Load(), PlacedBytes: c.placed.Load(), MovedBytes: c.moved.Load(),
		Orders: s.deps.Direct.Stats(), NotPlacedBytes: notPlaced}, true
}

// Allow says whether this node's own rule lets memory at peer be touched for a requester. It is asked of orders that
// another node sends, which has judged by its own rule already.
func (s *Server) Allow(peer dc.Peer, requester netip.Addr) error {
	t := tokenOf(peer)
	rule := s.rule
	// Without its partition, the gateway's LID may name another host in this node's subnet.
	rule.InfiniBand = rule.InfiniBand && peer.Partition.PKey != 0
	if no := rule.judge(&t, netip.AddrPortFrom(requester, 0).String(), s.deps.Fabric.InfiniBand(), s.deps.Node); no != nil {
		return no
	}
	return nil
}

// tokenOf is what of an order is judged.
func tokenOf(p dc.Peer) rdma.Token {
	return rdma.Token{Kind: rdma.DC, GRH: p.Global, GID: p.GID, LID: p.LID}
}

// directGet is a GET whose body is placed by the nodes that hold it, as far as they do. The rest
// goes through the embedded transfer, which borrows an initiator and staging memory only while it
// writes: a node that waits for those of other nodes must hold none of its own.
type directGet struct {
	*transfer
	orders  *direct.Transfer
	detours [shard.Detours]atomic.Int64 // bytes; counted for the node if the GET succeeds
}

// withPlacement lets storage nodes take part in a DC transfer, if the request qualifies.
func (s *Server) withPlacement(ctx context.Context, m *transfer) rdma.Mover {
	t := &m.t
	// A proxy may repeat a request at another gateway, whose response knows nothing of our orders.
	revocable := t.Promise.Revocable && !t.Proxied
	byDeadline := !s.deps.RevocableOnly && t.Token.LID == 0 && !t.Scattered
	if s.deps.Direct == nil || t.Direction != rdma.Get {
		return m
	}
	if !revocable && !byDeadline {
		m.detour = shard.DetourNoPromise
		if t.Promise.Revocable {
			m.detour = shard.DetourProxy
		}
		return m
	}
	spec := specOf(t)
	spec.Peer.Partition = m.dc.Partition()
	return &directGet{transfer: m, orders: s.deps.Direct.Begin(ctx, direct.Target{
		Peer: spec.Peer, Window: spec.Window, Began: t.Began, Requester: clientOf(t).Source,
		AccessKey: t.AccessKey, Revocable: revocable, Mbps: t.Promise.Mbps})}
}

// Places reports whether node is expected to place for this client.
func (d *directGet) Places(node ident.Node) bool { return d.orders.Places(node) }

// Place implements shard.Placer.
func (d *directGet) Place(ctx context.Context, node ident.Node, p *shard.Placement) error {
	return d.orders.Place(ctx, node, p)
}

// PlaceBatch implements shard.Placer.
func (d *directGet) PlaceBatch(ctx context.Context, node ident.Node, ps []shard.Placement) error {
	return d.orders.PlaceBatch(ctx, node, ps)
}

// PlacementLimits implements shard.Placer.
func (d *directGet) PlacementLimits() shard.PlacementLimits { return d.orders.PlacementLimits() }

// At implements shard.Placer.
func (d *directGet) At(off int64) error { return d.failed(d.dc.At(uint64(off))) }

// Close implements rdma.Mover.
func (d *directGet) Close() error {
	if d.closed {
		return d.transfer.Close()
	}
	d.orders.Stop()
	d.placed = d.orders.Placed()
	err := d.transfer.Close()
	d.orders.Close()
	if err == nil {
		d.s.directed.add(d.placed, d.dc.Written())
		for why := range d.detours {
			if n := d.detours[why].Load(); n > 0 {
				d.s.directed.detours[why].Add(n)
			}
		}
	}
	return err
}

// WritesEnded implements rdma.Mover.
func (d *directGet) WritesEnded() bool { return d.transfer.WritesEnded() && d.orders.WritesEnded() }

func (c *directCounts) add(placed, moved int64) {
	switch {
	case placed+moved == 0:
	case moved == 0:
		c.all.Add(1)
	case placed > 0:
		c.partly.Add(1)
	default:
		c.none.Add(1)
	}
	c.placed.Add(placed)
	c.moved.Add(moved)
}
