package read

import (
	"context"
	"time"

	"objstore/erasure"
	"objstore/internal/blob"
	"objstore/internal/oerr"
)

// letGo is how long a read that was told to end is waited for.
const letGo = 20 * time.Millisecond

// takeDecoding gets the memory for decoding. Its holders wait for nothing but drives.
func (f *fetch) takeDecoding() error {
	if f.decoding != nil {
		return nil
	}
	var err error
	f.decoding, err = f.r.Decoding.Get(f.ctx, f.src.g.N()*f.size(), f.r.AdmitTimeout)
	return err
}

// relocate copies a finished window into one new buffer, if there is room. A hung direct read keeps its region, so
// its shard was decoded elsewhere; without the copy, the client would hold the memory for decoding.
func (f *fetch) relocate(ctx context.Context) {
	buf := f.r.Windows.TryGet(ctx, f.bufferSize())
	if buf == nil {
		return
	}
	for i := range f.reads {
		if r := &f.reads[i]; r.needed {
			if r.kept != nil {
				r.data, r.lo, r.kept = r.kept, r.keptLo, nil
			}
			r.data = append(f.region(buf, f.mainRegion(i))[:0], r.data...)
		}
	}
	f.release()
	f.main = buf
}

// missing says which needed shards are not at hand.
func (f *fetch) missing() (want []bool, some bool) {
	want = make([]bool, erasure.MaxShards)[:len(f.reads)]
	for i := range int(f.src.g.K) {
		if f.reads[i].needed && !f.reads[i].served() {
			want[i], some = true, true
		}
	}
	return want, some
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

// finish decodes what is missing.
func (f *fetch) finish() error {
	n, k := f.src.g.N(), int(f.src.g.K)
	want, missing := f.missing()
	if missing && f.decoding != nil && f.beingRead(f.main) {
		f.settle()
		want, missing = f.missing()
	}
	switch {
	case k == 1: // the body may lie in the memory for decoding whichever shard it is from
		f.useCopy()
		return nil
	case !missing:
		release(&f.decoding)
		return nil
	}
	cells := make([][]byte, n)
	hold := false
	for i := range f.reads {
		switch r := &f.reads[i]; {
		case r.state == readGood && f.whole(r):
			cells[i] = r.data
		case want[i] && r.state == readOpen: // its own region may still be written to
			cells[i] = f.region(f.decoding, i)[:0]
			hold = true
		case want[i]:
			cells[i] = f.region(f.main, f.mainRegion(i))[:0]
		}
	}
	if err := f.src.codec.Reconstruct(cells, want); err != nil {
		return oerr.E("blob.decode", oerr.Internal, err)
	}
	for i := range k {
		if want[i] {
			f.reads[i].data, f.reads[i].lo = cells[i], f.lo
		}
	}
	if !hold {
		release(&f.decoding)
	}
	if f.degraded {
		f.r.Drives.OnEvent(blob.Event{Kind: blob.EventDegraded, Blob: f.src.Blob.ID})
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
		if r.buf == f.decoding && !f.beingRead(f.main) {
			data = f.region(f.main, 0)
			copy(data, r.data)
		}
		f.reads[0].data, f.reads[0].lo = data, r.lo
		if r.buf == f.main || !f.beingRead(f.main) {
			release(&f.decoding)
		}
		return
	}
}

// region is a region of a buffer, with no room beyond it.
func (f *fetch) region(buf *blob.Buffer, i int) []byte {
	size := f.size()
	return buf.B[i*size : (i+1)*size : (i+1)*size]
}

// mainRegion is the region of the main buffer that belongs to needed shard i.
func (f *fetch) mainRegion(i int) int {
	region := 0
	for j := range i {
		if f.reads[j].needed {
			region++
		}
	}
	return region
}
