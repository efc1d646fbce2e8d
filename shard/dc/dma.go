package dc

import (
	"errors"
	"slices"

	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/internal/clientport"
	"objstore/shard/internal/staged"
)

var errOutsideBuffer = errors.New("a piece lies outside its buffer or the registered memory")

var _ shard.GatherWriter = (*Order)(nil)

// registerBuffers registers Config.Buffers for local access only. After a failure the device stages every transfer.
func (d *device) registerBuffers() {
	f := d.f
	if f.cfg.Buffers == nil {
		return
	}
	var err error
	if d.buffers, err = d.Register(f.cfg.Buffers, 0, f.cfg.Buffers.Len(), clientport.LocalAccess); err != nil {
		d.event(EventBuffers, err)
	}
}

// Reaches implements shard.DMA.
func (o *Order) Reaches(buf *shard.Buf) bool {
	if o.on.buffers == nil {
		return false
	}
	_, ok := verbs.OffsetIn(o.f.cfg.Buffers.Bytes(), buf.B)
	return ok
}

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

// InFlightBytes implements shard.GatherWriter.
func (o *Order) InFlightBytes() int64 { return o.on.inFlightBytes.Load() }

// batchBytes returns the most bytes for the next unstaged batch. Two full batches keep a port busy.
// More would only lengthen the wait for an initiator, so concurrent batches divide that amount.
func (d *device) batchBytes() int64 {
	const fullBatches = 2
	batches := len(d.all) - len(d.free) + 1
	return fullBatches * d.inFlightBytes.Load() / int64(max(batches, fullBatches))
}

// local returns this node's memory for a request.
func (o *Order) local(r staged.Request) ([]byte, verbs.SGE, error) {
	if r.Buf == nil {
		sge, err := o.on.mr.SGE(r.Slot*slotSize+r.Start, r.Length)
		return o.f.staging.slot(r.Slot)[r.Start:][:r.Length], sge, err
	}
	// Only Buf is retained if the initiator gets stuck, so the bytes must be inside it.
	if _, inside := verbs.OffsetIn(r.Buf.B, r.Data); !inside {
		return nil, verbs.SGE{}, errOutsideBuffer
	}
	if at, ok := verbs.OffsetIn(o.f.staging.mem.Bytes(), r.Data); ok { // of the PlacementPool
		sge, err := o.on.mr.SGE(at, r.Length)
		return r.Data, sge, err
	}
	if !o.Reaches(r.Buf) {
		return nil, verbs.SGE{}, errOutsideBuffer
	}
	at, _ := verbs.OffsetIn(o.f.cfg.Buffers.Bytes(), r.Data)
	sge, err := o.on.buffers.SGE(at, r.Length)
	return r.Data, sge, err
}

// keep holds the memory of a batch for as long as a stuck initiator may access it.
func (in *initiator) keep(batch []staged.Request) {
	for _, r := range batch {
		if r.Buf != nil {
			r.Buf.Retain()
			in.keptBuffers = append(in.keptBuffers, r.Buf)
		} else if !slices.Contains(in.kept, r.Slot) {
			in.kept = append(in.kept, r.Slot)
		}
	}
}

// releaseKept returns that memory after the initiator has been destroyed.
func (in *initiator) releaseKept() {
	in.on.f.staging.put(in.kept)
	for _, buf := range in.keptBuffers {
		buf.Release()
	}
	in.kept, in.keptBuffers = nil, nil
}
