package object

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"objstore/internal/oerr"
	"objstore/internal/sse"
	"objstore/shard"
)

// plainBuffer is the most plaintext that goes to the client together, in bytes. Less costs more wake-ups,
// and more does not stay in a core's cache.
const plainBuffer = 1 << 20

// decrypter turns the stored bytes that a reading fetches into the plaintext of its ranges.
//
// Other readers share the windows, and late reads and reconstruction use their buffers. So windows keep
// their ciphertext, and each segment is opened into a second buffer. The invariant: the client gets no
// byte of a segment whose tag was not verified.
type decrypter struct {
	r      *reading
	ranges []bodyRange // the plaintext that is left

	// The position in ranges[0].v.
	part   int
	partAt int64     // where the part begins, counted from the first one that the version lists
	cipher *sse.Body // of the part; nil until seek

	partial []byte     // the beginning of a segment that lies in several pieces
	out     []byte     // plaintext that is not sent yet
	dma     *shard.Buf // holds out, if the client's adapter reaches it
	spare   []byte     // stands in for a buffer of the pool
}

func (x bodyRange) inEncryptedBlobs() bool { return x.key != nil && !x.v.Inline }

// decrypt prepares the reading to deliver plaintext ranges, and returns the stored ranges to fetch.
func (r *reading) decrypt(ranges []bodyRange) []bodyRange {
	if !slices.ContainsFunc(ranges, bodyRange.inEncryptedBlobs) {
		return ranges
	}
	r.decrypter = &decrypter{r: r, ranges: slices.Clone(ranges)}
	for i, x := range ranges {
		if x.inEncryptedBlobs() {
			ranges[i].window = x.stored()
		}
	}
	return ranges
}

// stored returns the whole segments that hold an encrypted range, in the offsets of partCursor.
func (x bodyRange) stored() window {
	at := x.v.Omitted.BytesBefore
	w := window{off: at}
	for i := 0; i < len(x.v.Parts) && at < x.off+x.n; i++ {
		size := x.v.Parts[i].Size
		if from, to := max(x.off-at, 0), min(x.off+x.n-at, size); from < to {
			off, n := sse.StoredRange(size, from, to-from)
			w = window{w.off + off, w.n + n}
		} else {
			w.off += sse.StoredSize(size)
		}
		at += size
	}
	return w
}

// sendWindow decrypts and sends the next window.
func (d *decrypter) sendWindow(ctx context.Context, c *claim) error {
	err := d.send(ctx, c.w.bytes(c.window), c.n)
	if oerr.IsCorrupt(err) { // the cache must not outlast a repair
		c.w.forget()
	}
	return err
}

// send decrypts and sends the next n stored bytes.
func (d *decrypter) send(ctx context.Context, pieces iter.Seq[[]byte], n int64) (err error) {
	if l := d.borrow(ctx, n); l != nil {
		defer l.release()
	} else {
		d.spare = slices.Grow(d.spare, sse.StoredSegment)
		d.out, d.dma = d.spare, nil
	}
	for p := range pieces {
		for len(p) > 0 {
			if p, err = d.consume(p); err != nil {
				return err
			}
		}
	}
	return d.flush()
}

// borrow points out at read memory, if there is plenty. It cannot wait, because the reading holds a window.
func (d *decrypter) borrow(ctx context.Context, n int64) *lease {
	gate := d.r.e.admit.read
	if gate.scarce() || d.r.isSlow() {
		return nil
	}
	l := gate.bulk.try(callerOf(ctx), poolClass(int(min(max(n, sse.StoredSegment), plainBuffer))))
	if l == nil {
		return nil
	}
	var err error
	if l.buf, err = d.r.e.d.Pool.Get(ctx, int(l.weight)); err != nil {
		l.release()
		return nil
	}
	d.out, d.dma = l.buf.B[:0:l.weight], nil
	if dma, ok := d.r.w.(shard.DMA); ok && dma.Reaches(l.buf) {
		d.dma = l.buf
	}
	return l
}

// consume takes at most one segment from p, and returns the rest.
func (d *decrypter) consume(p []byte) ([]byte, error) {
	if cap(d.out)-len(d.out) < sse.PlainSegment {
		if err := d.flush(); err != nil {
			return nil, err
		}
	}
	x := d.ranges[0]
	if !x.inEncryptedBlobs() { // in a batch
		n := min(int64(len(p)), x.n, sse.PlainSegment)
		d.out = append(d.out, p[:n]...)
		d.advance(n)
		return p[n:], nil
	}
	off := d.seek(x)
	segment, skip := off/sse.PlainSegment, off%sse.PlainSegment
	stored, rest := d.assemble(p, d.cipher.PlainLen(segment)+sse.TagSize)
	if stored == nil {
		return nil, nil
	}
	plain, err := d.cipher.Open(d.out[len(d.out):], stored, segment)
	if err != nil {
		return nil, fmt.Errorf("object %q, blob %s: %w", x.v.Key, x.v.Parts[d.part].Blob.ID, err)
	}
	n := min(int64(len(plain))-skip, x.n)
	if skip > 0 {
		copy(plain, plain[skip:][:n])
	}
	d.out = d.out[:len(d.out)+int(n)]
	d.advance(n)
	return rest, nil
}

// seek moves to the part in which x begins, and returns the offset in it.
func (d *decrypter) seek(x bodyRange) int64 {
	off := x.off - x.v.Omitted.BytesBefore
	for off-d.partAt >= x.v.Parts[d.part].Size {
		d.part, d.partAt, d.cipher = d.part+1, d.partAt+x.v.Parts[d.part].Size, nil
	}
	if p := &x.v.Parts[d.part]; d.cipher == nil {
		d.cipher = x.key.Body(p.Salt, p.Size)
	}
	return off - d.partAt
}

// assemble returns the next stored segment of size bytes, or nil if it continues after p.
func (d *decrypter) assemble(p []byte, size int) (segment, rest []byte) {
	n := min(len(p), size-len(d.partial))
	if n == size {
		return p[:n], p[n:]
	}
	if d.partial = append(slices.Grow(d.partial, size-len(d.partial)), p[:n]...); len(d.partial) == size {
		segment, d.partial = d.partial, d.partial[:0]
	}
	return segment, p[n:]
}

func (d *decrypter) advance(n int64) {
	if n == d.ranges[0].n {
		d.part, d.partAt, d.cipher = 0, 0, nil
	}
	d.ranges = skipBytes(d.ranges, n)
}

func (d *decrypter) flush() (err error) {
	switch {
	case len(d.out) == 0:
	case d.dma != nil:
		if err = d.r.givenUp(); err == nil {
			err = d.r.w.(shard.DMA).WriteFrom(d.dma, [][]byte{d.out})
		}
	default:
		_, err = d.r.Write(d.out)
	}
	d.out = d.out[:0]
	return err
}
