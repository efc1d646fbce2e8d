package dc

import (
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/internal/clientport"
	"objstore/shard/internal/staged"
)

var _ shard.GatherWriter = (*Order)(nil)

// registerBuffers registers Config.Buffers for local access only. After a failure the device stages every transfer.
func (d *device) registerBuffers() {
	mem := d.f.cfg.Buffers
	if mem == nil {
		return
	}
	mr, err := d.Register(mem, 0, mem.Len(), clientport.LocalAccess)
	if err != nil {
		d.event(EventBuffers, err)
		return
	}
	d.buffers = staged.Buffers{Memory: mem, Region: mr}
}

// Reaches implements shard.DMA.
func (o *Order) Reaches(buf *shard.Buf) bool { return o.on.buffers.Reaches(buf) }

// ReadInto implements shard.DMA.
func (o *Order) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	return o.stream.ReadInto(buf, pieces)
}

// WriteFrom implements shard.DMA.
func (o *Order) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	return o.stream.WriteFrom(buf, pieces)
}

// WriteSpans implements shard.GatherWriter.
func (o *Order) WriteSpans(spans []shard.Span) error { return o.stream.WriteSpans(spans) }

// WriteSpansAt is WriteSpans with the offset of each span in the body.
func (o *Order) WriteSpansAt(spans []shard.Span, at []int64) error {
	return o.stream.WriteSpansAt(spans, at)
}

// Locate returns the window offset of the body's byte at, and how many of the n bytes from there on
// are adjacent. They must lie in the body. After Scatter has returned, any goroutine may call it.
func (o *Order) Locate(at, n int64) (offset, adjacent int64) { return o.stream.Locate(at, n) }

// Scatter implements shard.Scatterer.
func (o *Order) Scatter(destinations []shard.Destination) error {
	return o.stream.Scatter(destinations)
}

// InFlightBytes implements shard.GatherWriter.
func (o *Order) InFlightBytes() int64 { return o.on.inFlightBytes.Load() }

// batchBytes returns the most bytes for the next unstaged batch.
func (d *device) batchBytes() int64 {
	return staged.BatchShare(d.inFlightBytes.Load(), len(d.all)-len(d.free))
}

// local returns this node's memory for a request.
func (o *Order) local(r staged.Request) ([]byte, verbs.SGE, error) {
	if r.Buf == nil {
		sge, err := o.on.mr.SGE(r.Slot*slotSize+r.Start, r.Length)
		return o.f.staging.slot(r.Slot)[r.Start:][:r.Length], sge, err
	}
	buffers := o.on.buffers
	if !buffers.Reaches(r.Buf) { // it may be of the PlacementPool
		buffers = staged.Buffers{Memory: o.f.staging.mem, Region: o.on.mr}
	}
	sge, err := buffers.SGE(r)
	return r.Data, sge, err
}
