package shard

// DMA is a body's reader or writer whose adapter can access pool buffers, which saves a copy through staging memory.
// Calls may be mixed with Read or Write, and continue at the same position in the body.
//
// ReadInto and WriteFrom take pieces of one reachable buffer, and return when the adapter has finished with them. If the
// adapter cannot be stopped, they fail and retain buf until it can no longer access it.
type DMA interface {
	// Reaches reports whether buf is registered with the adapter.
	Reaches(buf *Buf) bool
	// ReadInto fills the pieces, in order, with the body's next bytes.
	ReadInto(buf *Buf, pieces [][]byte) error
	// WriteFrom sends the pieces, in order, as the body's next bytes.
	WriteFrom(buf *Buf, pieces [][]byte) error
}

// Span is a run of bytes inside a pool buffer.
type Span struct {
	Buf  *Buf
	Data []byte
}

// GatherWriter is a DMA writer that sends from several buffers at once. A fast port is busy only
// while more bytes are posted than one buffer holds.
type GatherWriter interface {
	DMA
	// InFlightBytes returns how many bytes must be in flight to keep the client's port busy.
	InFlightBytes() int64
	// WriteSpans is WriteFrom for spans of any number of reachable buffers. It does not change
	// the bytes, which other transfers may be sending too.
	WriteSpans(spans []Span) error
}

// Destination is a run of bytes in a client's memory window.
type Destination struct{ Offset, Length uint64 }

// Scatterer is a body's writer that can spread the body over a client's memory window.
type Scatterer interface {
	// Scatter makes the body fill the destinations in order, and leave the rest of the window
	// untouched. Call it at most once, before the first write. It fails if a destination lies
	// outside the window. The caller must rule out overlaps, and keeps the slice.
	Scatter(destinations []Destination) error
}
