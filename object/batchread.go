package object

import (
	"context"
	"math/bits"
	"slices"
	"time"

	"objstore/internal/oerr"
	"objstore/metadata"
)

// minStreamed is the length from which a range of a batch is read as a GET reads it.
const minStreamed = 1 << 20

// bodyRange is a run of one version's body bytes. It is not empty.
type bodyRange struct {
	v      *metadata.Version
	inline []byte // the whole body, if v.Inline
	key    *objectKey
	window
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

// batchReading brings the ranges of a batch to one client: runs of small ones as slices, and runs
// of large ones window by window. It holds no read memory between two of these steps.
type batchReading struct {
	*reading
	bucket string
	limit  int64 // bytes of the next slice, by how quickly the client took the last ones
}

func (b *batchReading) writeRanges(ctx context.Context, ranges []bodyRange) error {
	for len(ranges) > 0 {
		if err := ctx.Err(); err != nil {
			return oerr.E("object.read", oerr.KindOf(err), err)
		}
		step := b.writeLarge
		if ranges[0].isSmall() {
			step = b.writeSlice
		}
		before := b.taken
		if err := step(ctx, ranges); err != nil {
			return err
		}
		ranges = skipBytes(ranges, b.taken-before)
	}
	return nil
}

// writeLarge writes the ranges before the first small one. It reads ahead from one into the next.
func (b *batchReading) writeLarge(ctx context.Context, ranges []bodyRange) error {
	if small := slices.IndexFunc(ranges, bodyRange.isSmall); small >= 0 {
		ranges = ranges[:small]
	}
	b.parts = partCursor{e: b.e, bucket: b.bucket, later: ranges}
	return b.run(ctx)
}

// writeSlice writes as much of the ranges as one slice holds.
func (b *batchReading) writeSlice(ctx context.Context, ranges []bodyRange) error {
	s, l, err := b.admitSlice(ctx, ranges)
	if err != nil {
		return err
	}
	if !s.fill(ctx, l) {
		l.release()
		return b.writeSingly(ctx, ranges, s.length)
	}
	defer l.release()
	all, began := window{0, s.length}, time.Now()
	err = b.write(ctx, []*claim{{extent: extent{window: all}, w: &loaded{window: all, pieces: s.bytes(l.buf.B), main: l}}})
	b.taken += s.length
	if b.isSlow() {
		b.limit = leastWindow
	} else if time.Since(began) < quickWindow {
		b.limit = min(2*b.limit, maxWindow)
	}
	return err
}

// admitSlice plans the largest slice that there is memory for, or waits for that of the least.
func (b *batchReading) admitSlice(ctx context.Context, ranges []bodyRange) (*slice, *lease, error) {
	gate, slow := b.e.admit.read, b.isSlow()
	limit := min(b.limit, gate.bulk.size/aheadShare)
	if gate.scarce() {
		limit = min(limit, b.taken/earned)
	}
	limit = 1 << (bits.Len64(uint64(max(limit, leastWindow))) - 1) // the pool rounds up to a power of two
	for ; limit > leastWindow && !slow; limit /= 4 {
		s, err := b.e.planSlice(ctx, b.bucket, ranges, limit)
		if err != nil {
			return nil, nil, err
		}
		if l := gate.try(callerOf(ctx), s.weight()); l != nil {
			return s, l, nil
		}
	}
	s, err := b.e.planSlice(ctx, b.bucket, ranges, leastWindow)
	if err != nil {
		return nil, nil, err
	}
	l, err := b.awaitMemory(ctx, s.weight(), slow)
	return s, l, err
}

// writeSingly writes the first n bytes of the ranges as GETs would. Unlike a slice, this can wait for
// memory, salvage scattered damage and follow a new map, and its error says what is wrong.
func (b *batchReading) writeSingly(ctx context.Context, ranges []bodyRange, n int64) (err error) {
	for ; n > 0 && err == nil; ranges = ranges[1:] {
		x := ranges[0]
		x.n = min(x.n, n)
		if n -= x.n; x.v.Inline {
			err = b.writeInline(ctx, x.inline[x.off:][:x.n])
			b.taken += x.n
		} else {
			b.parts = b.e.partsOf(b.bucket, x.v, x.off, x.n)
			err = b.run(ctx)
		}
	}
	return err
}

func (b *batchReading) writeInline(ctx context.Context, p []byte) error {
	if b.decrypter != nil {
		return b.decrypter.send(ctx, slices.Values([][]byte{p}), int64(len(p)))
	}
	_, err := b.Write(p)
	return err
}
