package mover

import (
	"objstore/s3/rdma"
	"objstore/shard"
)

// adapterBody is a body whose adapter can access pool buffers.
type adapterBody interface {
	shard.GatherWriter
	shard.Scatterer
}

// DMA implements rdma.Mover.
func (m *transfer) DMA() shard.GatherWriter {
	if m.dma == nil {
		return nil
	}
	return m
}

// Placer implements rdma.Mover.
func (*transfer) Placer() shard.Placer { return nil }

// Reaches implements shard.DMA.
func (m *transfer) Reaches(buf *shard.Buf) bool { return m.dma.Reaches(buf) }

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
func (m *transfer) InFlightBytes() int64 { return m.dma.InFlightBytes() }

// SetLength implements rdma.Mover. Only an RC transfer needs the length.
func (m *transfer) SetLength(n int64) {
	if m.rc != nil {
		m.rc.SetLength(n)
	}
}

// Scatter implements shard.Scatterer.
func (m *transfer) Scatter(destinations []shard.Destination) error {
	if m.dma == nil {
		return &rdma.Refusal{Reason: rdma.ReasonOperation}
	}
	return m.failed(m.dma.Scatter(destinations))
}
