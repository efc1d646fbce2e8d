package read

import (
	"context"
	"slices"

	"objstore/blob"
	"objstore/shard"
)

// salvageable reports whether a range that lacks k whole shards may be readable row by row.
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

// salvageRow fills shard bytes [lo, hi) of the needed shards.
func (f *fetch) salvageRow(ctx context.Context, holders []blob.Target, lo, hi int64) error {
	out, wanted := make([][]byte, len(holders)), false
	for i := range f.reads {
		if r := &f.reads[i]; r.needed && r.lo <= lo && lo < r.hi {
			out[i], wanted = f.region(f.main, f.mainRegion(i))[lo-f.lo:hi-f.lo], true
		}
	}
	if !wanted {
		return nil
	}
	buf, err := f.r.Decoding.Get(ctx, len(holders)*int(hi-lo), f.r.AdmitTimeout)
	if err != nil {
		return err
	}
	defer buf.Release()
	scratch := slices.Collect(slices.Chunk(buf.B, int(hi-lo)))
	return f.r.newRangeFetch(f.src, lo, hi, buf, scratch).fillRange(ctx, holders, out)
}

// salvaging reports whether f reads one row for a download. Such a fetch asks all shards and their
// holders at once, so that a slow drive does not delay every row.
func (f *fetch) salvaging() bool { return f.scratch != nil && f.rebuild == nil }
