package mover

import (
	"context"
	"errors"
	"io"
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
}

// DirectStats counts since the start.
type DirectStats struct {
	All, Partly, None int64 // successful GETs of which nodes placed every byte, some, or none
	PlacedBytes       int64 // of successful GETs, placed by nodes
	MovedBytes        int64 // of successful GETs, written by this node as the one that was asked
	Orders            direct.GatewayStats
}

// DirectStats returns the counts now; false when direct placement is off.
func (s *Server) DirectStats() (DirectStats, bool) {
	if s.deps.Direct == nil {
		return DirectStats{}, false
	}
	c := &s.directed
	return DirectStats{All: c.all.Load(), Partly: c.partly.Load(), None: c.none.Load(), PlacedBytes: c.placed.Load(), MovedBytes: c.moved.Load(),
		Orders: s.deps.Direct.Stats()}, true
}

// Allow says whether this node's own rule lets memory at peer be touched for a requester. It is asked of orders that
// another node sends, which has judged by its own rule already.
func (s *Server) Allow(peer dc.Peer, requester netip.Addr) error {
	t := tokenOf(peer)
	rule := s.rule
	rule.InfiniBand = false // the gateway's LID may name another host in this node's subnet
	if no := rule.judge(&t, netip.AddrPortFrom(requester, 0).String(), s.deps.Fabric.InfiniBand(), s.deps.Node); no != nil {
		return no
	}
	return nil
}

// tokenOf is what of an order is judged. This node sends no LID, but another version of it may.
func tokenOf(p dc.Peer) rdma.Token {
	return rdma.Token{Kind: rdma.DC, GRH: p.Global, GID: p.GID, LID: p.LID}
}

// directGet is a GET whose body is placed by the nodes that hold it, as far as they do. Initiator and staging memory of this
// node are taken only when something has to go through it: who waits for other nodes' must hold none of its own.
type directGet struct {
	s      *Server
	ctx    context.Context
	t      rdma.Transfer
	orders *direct.Transfer

	through *transfer // through this node; nil: nothing yet
	at      uint64    // in the window, of the next Write
	moved   int64
	closed  bool
	result  error
}

func (s *Server) direct(ctx context.Context, t *rdma.Transfer) *directGet {
	d := &directGet{s: s, ctx: ctx, t: *t}
	from, _ := netip.ParseAddrPort(t.Remote) // it has been judged, so it is one
	spec := specOf(t)
	d.orders = s.deps.Direct.Begin(ctx, direct.Target{Peer: spec.Peer, Window: spec.Window, Began: t.Began, Requester: from.Addr().Unmap().WithZone(""),
		AccessKey: t.AccessKey})
	return d
}

// Place implements object.Placer.
func (d *directGet) Place(ctx context.Context, node ident.Node, p *shard.Placement) error {
	return d.orders.Place(ctx, node, p)
}

// PlaceBatch implements object.BatchPlacer.
func (d *directGet) PlaceBatch(ctx context.Context, node ident.Node, ps []shard.Placement) error {
	return d.orders.PlaceBatch(ctx, node, ps)
}

// PlacementLimits implements object.BatchPlacer.
func (d *directGet) PlacementLimits() (batch, inFlight int) { return d.orders.PlacementLimits() }

// At implements object.Placer.
func (d *directGet) At(off int64) error {
	d.at = uint64(off)
	if d.through == nil {
		return nil
	}
	return d.s.failed(d.through.dc.At(d.at))
}

// Read implements rdma.Mover.
func (d *directGet) Read([]byte) (int, error) { return 0, io.EOF }

// Write implements rdma.Mover. A *rdma.Refusal says that this node could not begin to write.
func (d *directGet) Write(p []byte) (int, error) {
	if d.closed {
		return 0, d.s.failed(errors.New("the transfer is closed"))
	}
	if d.through == nil {
		if err := d.begin(); err != nil {
			return 0, err
		}
	}
	n, err := d.through.Write(p)
	d.at += uint64(n)
	d.moved += int64(n)
	return n, err
}

// begin starts the transfer through this node.
func (d *directGet) begin() (err error) {
	if d.through, err = d.s.lease(d.ctx, &d.t); err != nil {
		return err
	}
	return d.s.failed(d.through.dc.At(d.at))
}

// Close implements rdma.Mover.
func (d *directGet) Close() error {
	if d.closed {
		return d.result
	}
	d.closed = true
	d.orders.Stop()
	if d.through != nil {
		d.result = d.through.Close()
	}
	d.orders.Close()
	d.count()
	return d.result
}

func (d *directGet) count() {
	c, placed := &d.s.directed, d.orders.Placed()
	if d.result != nil || placed+d.moved == 0 {
		return
	}
	switch {
	case d.moved == 0:
		c.all.Add(1)
	case placed > 0:
		c.partly.Add(1)
	default:
		c.none.Add(1)
	}
	c.placed.Add(placed)
	c.moved.Add(d.moved)
}
