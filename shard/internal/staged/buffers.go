package staged

import (
	"errors"
	"slices"

	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/adapter"
)

// ErrOutsideBuffer refuses a request whose bytes could not be retained or are not registered.
var ErrOutsideBuffer = errors.New("a piece lies outside its buffer or the registered memory")

// Buffers is the memory of a buffer pool as one device has registered it. The zero value reaches nothing.
type Buffers struct {
	Memory *verbs.Memory
	Region adapter.Region
}

// Reaches reports whether buf lies in the registered memory.
func (b Buffers) Reaches(buf *shard.Buf) bool {
	if b.Region == nil {
		return false
	}
	_, ok := verbs.OffsetIn(b.Memory.Bytes(), buf.B)
	return ok
}

// SGE returns the scatter entry of a request that has a Buf.
func (b Buffers) SGE(r Request) (verbs.SGE, error) {
	// Only Buf is retained if the adapter gets stuck, so the bytes must be inside it.
	if _, inside := verbs.OffsetIn(r.Buf.B, r.Data); !inside || !b.Reaches(r.Buf) {
		return verbs.SGE{}, ErrOutsideBuffer
	}
	at, _ := verbs.OffsetIn(b.Memory.Bytes(), r.Data)
	return b.Region.SGE(at, r.Length)
}

// Quarantine holds the memory of batches that could not be stopped, until their queue is destroyed.
// It is not safe for concurrent use.
type Quarantine struct {
	slots   []int
	buffers []*shard.Buf
}

// Add takes over the batch's slots, and retains its buffers.
func (q *Quarantine) Add(batch []Request) {
	for _, r := range batch {
		if r.Buf != nil {
			r.Buf.Retain()
			q.buffers = append(q.buffers, r.Buf)
		} else if !slices.Contains(q.slots, r.Slot) {
			q.slots = append(q.slots, r.Slot)
		}
	}
}

// Release returns the slots to pool, and releases the buffers.
func (q *Quarantine) Release(pool Pool) {
	pool.Put(q.slots)
	for _, buf := range q.buffers {
		buf.Release()
	}
	*q = Quarantine{}
}
