package rc

import (
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/dc"
	"objstore/shard/internal/clientport"
	"objstore/shard/internal/staged"
)

var _ shard.GatherWriter = (*Transfer)(nil)

// registerBuffers registers Config.Buffers for local access only. After a failure the device stages every transfer.
func (o *opened) registerBuffers() {
	mem := o.f.cfg.Buffers
	if mem == nil {
		return
	}
	mr, err := o.Register(mem, 0, mem.Len(), clientport.LocalAccess)
	if err != nil {
		o.f.event(dc.Event{Kind: dc.EventBuffers, Rail: o.port.Name.String(), Err: err})
		return
	}
	o.buffers = staged.Buffers{Memory: mem, Region: mr}
}

// queueDepth is the work requests of one connection. Queues are pinned, so they are deep only if
// unstaged batches need it.
func (o *opened) queueDepth() int {
	if o.buffers.Region == nil {
		return sendDepth
	}
	return staged.MaxBatch
}

// Reaches implements shard.DMA.
func (t *Transfer) Reaches(buf *shard.Buf) bool { return t.c.o.buffers.Reaches(buf) }

// ReadInto implements shard.DMA.
func (t *Transfer) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	return t.stream.ReadInto(buf, pieces)
}

// WriteFrom implements shard.DMA.
func (t *Transfer) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	return t.stream.WriteFrom(buf, pieces)
}

// WriteSpans implements shard.GatherWriter.
func (t *Transfer) WriteSpans(spans []shard.Span) error { return t.stream.WriteSpans(spans) }

// Scatter implements shard.Scatterer.
func (t *Transfer) Scatter(destinations []shard.Destination) error {
	return t.stream.Scatter(destinations)
}

// InFlightBytes implements shard.GatherWriter.
func (t *Transfer) InFlightBytes() int64 { return t.c.port.InFlightBytes() }

// SetLength says how many bytes will be written. Without it, an unstaged body that is shorter than
// the window needs one more WRITE for the byte count.
func (t *Transfer) SetLength(n int64) { t.stream.SetLength(uint64(n)) }

// batchBytes returns the most bytes for the next unstaged batch.
func (t *Transfer) batchBytes() int64 {
	return staged.BatchShare(t.InFlightBytes(), int(t.c.o.batches.Load()))
}

// local returns this node's memory for a request.
func (t *Transfer) local(r staged.Request) (verbs.SGE, error) {
	if r.Buf != nil {
		return t.c.o.buffers.SGE(r)
	}
	return t.c.o.mr.SGE(t.c.f.staging.Offset(r.Slot)+r.Start, r.Length)
}
