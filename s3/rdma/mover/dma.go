package mover

import (
	"objstore/s3/rdma"
	"objstore/shard"
	shardrc "objstore/shard/rc"
)

var _ shard.GatherWriter = (*transfer)(nil)

// Reaches implements shard.DMA.
func (m *transfer) Reaches(buf *shard.Buf) bool { return m.dma != nil && m.dma.Reaches(buf) }

// ReadInto implements shard.DMA.
func (m *transfer) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	return m.failed(m.dma.ReadInto(buf, pieces))
}

// WriteFrom implements shard.DMA.
func (m *transfer) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	return m.failed(m.dma.WriteFrom(buf, pieces))
}

// WriteSpans implements shard.GatherWriter.
func (m *transfer) WriteSpans(spans []shard.Span) error { return m.failed(m.dma.WriteSpans(spans)) }

// InFlightBytes implements shard.GatherWriter.
func (m *transfer) InFlightBytes() int64 {
	if m.dma == nil {
		return 0
	}
	return m.dma.InFlightBytes()
}

// SetLength implements rdma.Mover. Only an RC transfer needs the length.
func (m *transfer) SetLength(n int64) {
	if to, ok := m.dma.(*shardrc.Transfer); ok {
		to.SetLength(n)
	}
}

// Scatter implements shard.Scatterer.
func (m *transfer) Scatter(destinations []shard.Destination) error {
	to, ok := m.dma.(shard.Scatterer)
	if !ok {
		return &rdma.Refusal{Reason: rdma.ReasonOperation}
	}
	return m.failed(to.Scatter(destinations))
}
