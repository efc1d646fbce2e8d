package read

import (
	"context"
	"fmt"
	"slices"
	"time"

	"objstore/internal/blob"
	"objstore/internal/oerr"
	"objstore/shard"
)

// salvageable reports whether a window that lacks k whole shards may still be readable row by row.
func (f *fetch) salvageable() bool {
	corrupt := func(r shardRead) bool { return r.corrupt }
	return f.size() > shard.BlockSize && slices.ContainsFunc(f.reads, corrupt)
}

// salvage reads a window one row at a time. A row is the blocks at one offset of all shards.
//
// A fetch discards a shard's whole read for one bad block, so it fails if more than m shards have
// one in the window. The data is still there if those blocks lie in different rows: with 2+1, a bad
// block in row 0 of one shard and in row 1 of another leave two good blocks in each row. salvage
// succeeds whenever each row has k good blocks, or the blocks that the window needs of it.
//
// Like a fetch, it fills the whole window or fails. Without an error the result has to be released.
func (r *Reader) salvage(ctx context.Context, src *Source, win window) (*fetch, error) {
	f := r.newFetch(src, win)
	holders := r.holders(src)
	f.epoch = holders[0].Ref.Epoch
	var err error
	if f.main, err = r.Windows.Get(ctx, f.bufferSize(), r.AdmitTimeout); err != nil {
		return nil, err
	}
	for lo := f.lo; lo < f.hi && err == nil; lo += shard.BlockSize {
		err = f.salvageRow(ctx, holders, lo, min(lo+shard.BlockSize, f.hi))
	}
	if err != nil {
		f.release()
		return f, err
	}
	for i := range f.reads {
		if r := &f.reads[i]; r.needed {
			r.data, r.lo = f.region(f.main, f.mainRegion(i)), f.lo
		}
	}
	r.Drives.OnEvent(blob.Event{Kind: blob.EventDegraded, Blob: src.Blob.ID})
	return f, nil
}

// salvageRow fills shard bytes [lo, hi) of the needed shards. It asks all shards at once. They read into
// memory of their own, because those that are not waited for may go on writing to it.
func (f *fetch) salvageRow(ctx context.Context, holders []blob.Target, lo, hi int64) error {
	n, k, size := len(holders), int(f.src.g.K), int(hi-lo)
	want, lacking := make([]bool, n), 0
	for i := range k {
		if r := &f.reads[i]; r.needed && r.lo <= lo && lo < r.hi {
			want[i] = true
			lacking++
		}
	}
	if lacking == 0 {
		return nil
	}
	buf, err := f.r.Decoding.Get(ctx, n*size, f.r.AdmitTimeout)
	if err != nil {
		return err
	}
	defer buf.Release()
	block := func(i int) []byte { return buf.B[i*size : (i+1)*size : (i+1)*size] }
	rctx, cancel := context.WithTimeout(ctx, f.r.ReadTimeout)
	defer cancel()
	results := make(chan readResult, n)
	for i := range holders {
		buf.Retain()
		go func() {
			err := f.salvageBlock(rctx, &holders[i], lo, block(i))
			buf.Release()
			results <- readResult{i: i, err: err}
		}()
	}
	cells, errs, good := make([][]byte, n), slices.Repeat([]error{blob.ErrNoAnswer}, n), 0
	for open := n; lacking > 0 && good < k && open > 0 && rctx.Err() == nil; open-- {
		select {
		case res := <-results:
			if errs[res.i] = res.err; res.err == nil {
				cells[res.i] = block(res.i)
				good++
				if want[res.i] {
					lacking--
				}
			}
		case <-rctx.Done():
		}
	}
	switch {
	case ctx.Err() != nil:
		return blob.Ended(ctx, "blob.read")
	case lacking > 0 && good < k:
		return f.tooFew(good, fmt.Sprintf(" at offset %d", lo), holders, errs)
	}
	for i := range k {
		if want[i] {
			dst := f.region(f.main, f.mainRegion(i))[lo-f.lo : hi-f.lo : hi-f.lo]
			cells[i] = dst[:copy(dst, cells[i])] // empty if it has to be decoded
		}
	}
	if err := f.src.codec.Reconstruct(cells, want); err != nil {
		return oerr.E("blob.decode", oerr.Internal, err)
	}
	return nil
}

// salvageBlock reads one block from the first holder of its shard that has it.
func (f *fetch) salvageBlock(ctx context.Context, t *blob.Target, lo int64, dst []byte) (err error) {
	for ; t != nil; t = t.Next {
		if err = f.readFrom(ctx, t, lo, nil, dst); err == nil || ctx.Err() != nil {
			break
		}
		f.noteFailure(t, err)
	}
	return err
}

// noteFailure records a failed read against its drive, and reports a damaged shard.
func (f *fetch) noteFailure(t *blob.Target, err error) {
	t.Health.Failed(err, time.Now())
	if t.Damaged(err) && f.src.Blob.Missing>>t.Ref.Index&1 == 0 {
		f.r.OnDamage(f.src, t, err)
	}
}
