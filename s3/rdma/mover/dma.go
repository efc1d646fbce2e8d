package mover

import "objstore/shard"

var _ shard.DMA = (*transfer)(nil)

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
