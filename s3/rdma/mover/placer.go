package mover

import (
	"objstore/internal/ident"
	"objstore/shard"
)

// The engine finds these by type assertion, and would silently take a slower path without them.
// DMA implements rdma.Mover.
func (d *directGet) DMA() shard.GatherWriter { return d }

// Placer implements rdma.Mover.
func (d *directGet) Placer() shard.Placer { return d }

// Selective implements shard.Placer. It is true for OBJ_S3_RDMA_DIRECT=auto.
func (d *directGet) Selective() bool { return d.s.deps.RevocableOnly }

// StopPlacing implements shard.Placer.
func (d *directGet) StopPlacing(node ident.Node) { d.orders.StopNode(node) }

// CountDetour implements shard.Placer.
func (d *directGet) CountDetour(why shard.Detour, n int64) { d.detours[why].Add(n) }

// Locate implements shard.Placer.
func (d *directGet) Locate(at, n int64) (offset, adjacent int64) { return d.dc.Locate(at, n) }

// WriteSpansAt implements shard.Placer.
func (d *directGet) WriteSpansAt(spans []shard.Span, at []int64) error {
	return d.failed(d.dc.WriteSpansAt(spans, at))
}
