package read

import (
	"context"
	"time"

	"objstore/blob"
	"objstore/internal/oerr"
)

// cancelGrace is how long a fetch waits for a cancelled read to end.
const cancelGrace = 20 * time.Millisecond

// takeDecoding gets the memory for decoding. Its holders wait for nothing but drives.
func (f *fetch) takeDecoding() error {
	if f.decoding != nil {
		return nil
	}
	var err error
	f.decoding, err = f.r.Decoding.Get(f.ctx, f.src.g.N()*f.size(), f.r.AdmitTimeout)
	return err
}

// relocate copies a finished window into one new buffer, if there is room. A hung direct read keeps
// its region, so its shard was decoded elsewhere, in memory that the client should not hold.
func (f *fetch) relocate(ctx context.Context) {
	buf := f.r.Windows.TryGet(ctx, f.bufferSize())
	if buf == nil {
		return
	}
	for i := range f.reads {
		if r := &f.reads[i]; r.needed {
			if r.narrow != nil {
				r.data = r.narrow
				r.lo = r.narrowLo
				r.narrow = nil
			}
			r.data = append(f.region(buf, f.mainRegion(i))[:0], r.data...)
		}
	}
	f.release()
	f.main = buf
}

// awaitCancelled waits a moment for the cancelled reads, so that their regions can be used again.
// A read that has succeeded all the same is used.
func (f *fetch) awaitCancelled() {
	timer := time.NewTimer(cancelGrace)
	defer timer.Stop()
	for f.beingRead(f.main) {
		select {
		case res := <-f.results:
			f.open--
			r := &f.reads[res.i]
			if res.err == nil {
				r.state = readGood
			} else {
				r.state, r.err = readBad, res.err
			}
		case <-timer.C:
			return
		}
	}
}

// finish completes a window in the main buffer, as far as no open read prevents that.
func (f *fetch) finish() error {
	if f.decoding != nil && f.missing() && f.beingRead(f.main) {
		f.awaitCancelled()
	}
	switch {
	case f.src.g.K == 1: // the body may lie in the memory for decoding whichever shard it is from
		f.useCopy()
		return nil
	case !f.missing():
		release(&f.decoding)
		return nil
	}
	hold := false
	err := f.decode(func(i int) []byte {
		if f.reads[i].state == readOpen { // its own region may still be written to
			hold = true
			return f.region(f.decoding, i)
		}
		return f.region(f.main, f.mainRegion(i))
	})
	if !hold {
		release(&f.decoding)
	}
	if err == nil && f.degraded {
		f.r.Drives.OnEvent(blob.Event{Kind: blob.EventDegraded, Blob: f.src.Blob.ID})
	}
	return err
}

// decode computes each needed shard i that is not at hand from k good ones, and puts it in into(i).
// It is the only place in the store that decodes stored data.
func (f *fetch) decode(into func(i int) []byte) error {
	cells, want := make([][]byte, len(f.reads)), make([]bool, len(f.reads))
	for i := range f.reads {
		if r := &f.reads[i]; r.state == readGood && f.whole(r) {
			cells[i] = r.data
		} else if r.needed && !r.served() {
			cells[i], want[i] = into(i)[:0], true
		}
	}
	if err := f.src.codec.Reconstruct(cells, want); err != nil {
		return oerr.E("blob.decode", oerr.Internal, err)
	}
	for i := range want {
		if want[i] {
			f.reads[i].data, f.reads[i].lo = cells[i], f.lo
		}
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
