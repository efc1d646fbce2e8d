package mover

import (
	"objstore/shard"
	"objstore/shard/dc"
)

var _ shard.GatherWriter = (*transfer)(nil)

// Reaches implements shard.DMA. Transfers over RC connections are always staged.
func (m *transfer) Reaches(buf *shard.Buf) bool { return m.dc != nil && m.dc.Reaches(buf) }

// ReadInto implements shard.DMA.
func (m *transfer) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	return m.s.failed(m.dc.ReadInto(buf, pieces))
}

// WriteFrom implements shard.DMA.
func (m *transfer) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	return m.s.failed(m.dc.WriteFrom(buf, pieces))
}

// WriteSpans implements shard.GatherWriter.
func (m *transfer) WriteSpans(spans []shard.Span) error { return m.s.failed(m.dc.WriteSpans(spans)) }

// InFlightBytes implements shard.GatherWriter.
func (m *transfer) InFlightBytes() int64 {
	if m.dc == nil {
		return dc.OrderSlots * dc.SlotSize
	}
	return m.dc.InFlightBytes()
}
