package mover

import (
	"objstore/blob/read"
	"objstore/internal/ident"
	"objstore/shard"
)

// The engine finds these by type assertion, and would silently take a slower path without them.
var (
	_ read.Placer        = (*directGet)(nil)
	_ shard.GatherWriter = (*directGet)(nil)
)

// Selective implements read.Placer. It is true for OBJ_S3_RDMA_DIRECT=auto.
func (d *directGet) Selective() bool { return d.s.deps.RevocableOnly }

// StopPlacing implements read.Placer.
func (d *directGet) StopPlacing(node ident.Node) { d.orders.StopNode(node) }

// CountDetour implements read.Placer.
func (d *directGet) CountDetour(why read.Detour, n int64) { d.detours[why].Add(n) }

// Locate implements read.Placer.
func (d *directGet) Locate(at, n int64) (offset, adjacent int64) { return d.dc.Locate(at, n) }

// WriteSpansAt implements read.Placer.
func (d *directGet) WriteSpansAt(spans []shard.Span, at []int64) error {
	return d.failed(d.dc.WriteSpansAt(spans, at))
}
