package object

import (
	"hash"
	"iter"
	"slices"
	"sync/atomic"
)

// batchedHash is a hash that is computed together with those of other uploads. It takes a whole slab
// in one call, because each call may wait briefly for the others.
type batchedHash interface {
	// WriteBuffers hashes bufs in order. It neither changes nor retains them.
	WriteBuffers(bufs [][]byte)
}

// digestPieces feeds a slab's body bytes to h.
func digestPieces(h hash.Hash, pieces iter.Seq[[]byte]) {
	if b, ok := h.(batchedHash); ok {
		b.WriteBuffers(slices.Collect(pieces))
		return
	}
	for p := range pieces {
		h.Write(p)
	}
}

// digester feeds a body to its hashes, each on a goroutine of its own, from the slabs that are being written anyway.
type digester struct {
	feeds []chan *slab
	done  chan struct{} // one message from each goroutine
	stop  atomic.Bool   // the put failed: drain without hashing
}

func startDigests(hs []hash.Hash) *digester {
	d := &digester{feeds: make([]chan *slab, len(hs)), done: make(chan struct{}, len(hs))}
	for i, h := range hs {
		d.feeds[i] = make(chan *slab, slabsPerPut) // never full: no more slabs exist
		go d.run(h, d.feeds[i])
	}
	return d
}

func (d *digester) run(h hash.Hash, feed <-chan *slab) {
	for s := range feed {
		if !d.stop.Load() {
			digestPieces(h, s.pieces())
		}
		s.release()
	}
	d.done <- struct{}{}
}

// feed hands s to every hash, with a reference for each.
func (d *digester) feed(s *slab) {
	s.refs.Add(int32(len(d.feeds)))
	for _, f := range d.feeds {
		f <- s
	}
}

// finish waits until all hashes have caught up, or with abort until they have let go. The hashes are the caller's again.
func (d *digester) finish(abort bool) {
	if abort {
		d.stop.Store(true)
	}
	for _, f := range d.feeds {
		close(f)
	}
	for range d.feeds {
		<-d.done
	}
}
