package object

import (
	"hash"
	"sync/atomic"
)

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
			for p := range s.pieces() {
				h.Write(p)
			}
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
