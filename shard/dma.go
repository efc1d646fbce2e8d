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
