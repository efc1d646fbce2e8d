package object

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"objstore/blob/read"
	"objstore/metadata"
)

// minStreamed is the length from which a range of a batch is read as a GET reads it.
const minStreamed = 1 << 20

// bodyRange is a run of one version's body bytes. It is not empty.
type bodyRange struct {
	v      *metadata.Version
	inline []byte // the whole body, if v.Inline
	key    *objectKey
	off, n int64
	at     int64 // the position in the response; set only for direct placement
}

func (x bodyRange) isSmall() bool { return x.n < minStreamed }

// skipBytes removes the first n bytes from ranges, in place.
func skipBytes(ranges []bodyRange, n int64) []bodyRange {
	for n > 0 && n >= ranges[0].n {
		n, ranges = n-ranges[0].n, ranges[1:]
	}
	if n > 0 {
		ranges[0].off += n
		ranges[0].n -= n
	}
	return ranges
}

// sender brings ranges of one bucket's objects to a client.
type sender struct {
	e      *Engine
	bucket string
	batch  bool // small ranges are sent as slices
	*read.Download
}

// send writes the ranges to w. When the client stalls, the download drops what it has read. It then
// starts again at the first byte that was not sent, which the caller's read leases keep readable.
func (s sender) send(ctx context.Context, w read.Client, ranges ...bodyRange) error {
	s.Download = s.e.reader.NewDownload(w)
	for len(ranges) > 0 {
		before := s.Sent()
		err := s.sendStored(ctx, decrypt(s.Download, ranges))
		if err = cmp.Or(s.CloseOutbox(), err); !errors.Is(err, read.ErrStalled) {
			return err
		}
		ranges = skipBytes(ranges, s.Sent()-before)
	}
	return nil
}

// sendStored sends runs of a batch's small ranges as slices, and all others window by window.
func (s sender) sendStored(ctx context.Context, ranges []bodyRange) (err error) {
	if !s.batch {
		return s.Stream(ctx, s.e.extents(s.bucket, ranges...))
	}
	for ranges = slices.Clone(ranges); len(ranges) > 0 && err == nil; {
		large := len(ranges)
		if small := slices.IndexFunc(ranges, bodyRange.isSmall); small >= 0 {
			large = small
		}
		if large > 0 {
			err = s.Stream(ctx, s.e.extents(s.bucket, ranges[:large]...))
			ranges = ranges[large:]
			continue
		}
		var n int64
		n, err = s.SendSlice(ctx, func(slice *read.Slice) error { return s.planSlice(ctx, slice, ranges) })
		if errors.Is(err, read.ErrSliceFailed) {
			err = s.sendSingly(ctx, ranges, n)
		}
		ranges = skipBytes(ranges, n)
	}
	return err
}

// planSlice takes bytes from the front of ranges until the slice is full or a range is large.
func (s sender) planSlice(ctx context.Context, slice *read.Slice, ranges []bodyRange) error {
	for i, r := range ranges {
		if !r.isSmall() || (r.v.Inline && !slice.AddBytes(r.inline[r.off:][:r.n])) {
			return nil
		}
		parts := partCursor{e: s.e, bucket: s.bucket, later: ranges[i : i+1]}
		for more := !r.v.Inline; more; more = parts.off < parts.end {
			if x, err := parts.next(ctx); err != nil || !slice.AddExtent(x) {
				return err
			}
		}
	}
	return nil
}

// sendSingly sends the first n bytes of the ranges as GETs would.
func (s sender) sendSingly(ctx context.Context, ranges []bodyRange, n int64) (err error) {
	for ; n > 0 && err == nil; ranges = ranges[1:] {
		r := ranges[0]
		r.n = min(r.n, n)
		n -= r.n
		if r.v.Inline {
			err = s.SendBytes(ctx, r.inline[r.off:][:r.n])
		} else {
			err = s.Stream(ctx, s.e.extents(s.bucket, r))
		}
	}
	return err
}
