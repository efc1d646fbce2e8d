package object

import (
	"context"
	"time"

	"objstore/erasure"
	"objstore/internal/oerr"
)

// letGo is how long a read that was told to end is waited for. A starting value.
const letGo = 20 * time.Millisecond

// takeRebuild gets the memory for rebuilding. It has a gate of its own: fetches that hold reading memory wait here, and
// those that hold this memory wait for nothing but drives.
func (f *fetch) takeRebuild() error {
	if f.rebuild != nil {
		return nil
	}
	var err error
	f.rebuild, err = f.e.take(f.ctx, f.e.admit.rebuild, f.src.g.N()*f.size())
	return err
}

// dropRebuild gives the memory for rebuilding back before the body is written: a slow client shall not keep it. Reads that
// still write to it keep it until they end.
func (f *fetch) dropRebuild() {
	if f.rebuild != nil {
		f.rebuild.release()
		f.rebuild = nil
	}
}

// relocate copies a finished window into one new buffer, if there is room. A hung direct read keeps its region, so
// its shard was rebuilt elsewhere; without the copy, the client would hold the memory for rebuilding.
func (f *fetch) relocate(ctx context.Context) {
	l := f.e.admit.read.try(callerOf(ctx), f.weight())
	if l == nil {
		return
	}
	var err error
	if l.buf, err = f.e.d.Pool.Get(ctx, f.regions*f.size()); err != nil {
		l.release()
		return
	}
	for i := range f.reads {
		if r := &f.reads[i]; r.needed {
			if r.kept != nil {
				r.data, r.lo, r.kept = r.kept, r.keptLo, nil
			}
			r.data = append(f.region(l, f.mainRegion(i))[:0], r.data...)
		}
	}
	f.release()
	f.main, f.rebuild = l, nil
}

// missing says which needed shards are not at hand.
func (f *fetch) missing() (want []bool, any bool) {
	want = make([]bool, erasure.MaxShards)[:len(f.reads)]
	for i := range int(f.src.g.K) {
		if f.reads[i].needed && !f.reads[i].served() {
			want[i], any = true, true
		}
	}
	return want, any
}

// settle waits a moment for the reads that were told to end, so that what they read into can be used again. One that has
// got its shard all the same serves.
func (f *fetch) settle() {
	timer := time.NewTimer(letGo)
	defer timer.Stop()
	for f.beingRead(f.main) {
		select {
		case res := <-f.results:
			f.open--
			if r := &f.reads[res.i]; res.err == nil {
				r.state = readGood
			} else {
				r.state, r.err = readBad, res.err
			}
		case <-timer.C:
			return
		}
	}
}

// finish rebuilds what is missing.
func (f *fetch) finish() error {
	n, k := f.src.g.N(), int(f.src.g.K)
	want, missing := f.missing()
	if missing && f.rebuild != nil && f.beingRead(f.main) {
		f.settle()
		want, missing = f.missing()
	}
	switch {
	case k == 1: // the body may lie in the memory for rebuilding whichever shard it is from
		f.useCopy()
		return nil
	case !missing:
		f.dropRebuild()
		return nil
	}
	cells := make([][]byte, n)
	hold := false
	for i := range f.reads {
		switch r := &f.reads[i]; {
		case r.state == readGood && f.whole(r):
			cells[i] = r.data
		case want[i] && r.state == readOpen: // its own region may still be written to
			cells[i] = f.region(f.rebuild, i)[:0]
			hold = true
		case want[i]:
			cells[i] = f.region(f.main, f.mainRegion(i))[:0]
		}
	}
	if err := f.src.codec.Reconstruct(cells, want); err != nil {
		return oerr.E("object.rebuild", oerr.Internal, err)
	}
	for i := range k {
		if want[i] {
			f.reads[i].data, f.reads[i].lo = cells[i], f.lo
		}
	}
	if !hold {
		f.dropRebuild()
	}
	if f.degraded {
		f.e.d.OnEvent(Event{Kind: EventDegraded, Blob: f.src.blob.ID})
	}
	return nil
}

// useCopy takes another copy of the same bytes for shard 0.
func (f *fetch) useCopy() {
	for i := range f.reads {
		r := &f.reads[i]
		if r.state != readGood {
			continue
		}
		data := r.data
		if r.lease == f.rebuild && !f.beingRead(f.main) {
			data = f.region(f.main, 0)
			copy(data, r.data)
		}
		f.reads[0].data, f.reads[0].lo = data, r.lo
		if r.lease == f.main || !f.beingRead(f.main) {
			f.dropRebuild()
		}
		return
	}
}

// region is a region of a lease, with no room beyond it.
func (f *fetch) region(l *lease, i int) []byte {
	size := f.size()
	return l.buf.B[i*size : (i+1)*size : (i+1)*size]
}

// mainRegion is the region of the main lease that belongs to needed shard i.
func (f *fetch) mainRegion(i int) int {
	region := 0
	for j := range i {
		if f.reads[j].needed {
			region++
		}
	}
	return region
}
