package object

import (
	"context"
	"fmt"
	"slices"

	"objstore/internal/blob"
	"objstore/internal/blob/read"
	"objstore/internal/sse"
)

// plainBuffer is the most plaintext that goes to the client together, in bytes. Less costs more
// wake-ups, and more does not stay in a core's cache.
const plainBuffer = 1 << 20

// decrypter turns the stored bytes that a download fetches into the plaintext of its ranges.
//
// Other readers share the windows, and late reads and reconstruction use their buffers. So windows keep
// their ciphertext, and each segment is opened into a second buffer. The invariant: the client gets no
// byte of a segment whose tag was not verified.
type decrypter struct {
	download *read.Download
	ranges   []bodyRange // the plaintext that is left

	// The position in ranges[0].v.
	part   int
	partAt int64     // where the part begins, counted from the first one that the version lists
	cipher *sse.Body // of the part; nil until seek

	partial []byte       // the beginning of a segment that lies in several pieces
	out     []byte       // plaintext that is not sent yet
	buf     *blob.Buffer // holds out, or is nil
	spare   []byte       // stands in for a buffer of the pool
}

func (x bodyRange) inEncryptedBlobs() bool { return x.key != nil && !x.v.Inline }

// decrypt prepares a download to deliver plaintext ranges, and returns the stored ranges to fetch.
// Those may be the same slice.
func decrypt(download *read.Download, ranges []bodyRange) []bodyRange {
	if download.Filter = nil; !slices.ContainsFunc(ranges, bodyRange.inEncryptedBlobs) {
		return ranges
	}
	download.Filter = (&decrypter{download: download, ranges: slices.Clone(ranges)}).send
	stored := slices.Clone(ranges)
	for i, x := range ranges {
		if x.inEncryptedBlobs() {
			stored[i].off, stored[i].n = x.stored()
		}
	}
	return stored
}

// stored returns the whole segments that hold an encrypted range, in the offsets of partCursor.
func (x bodyRange) stored() (off, n int64) {
	at := x.v.Omitted.BytesBefore
	off = at
	for i := 0; i < len(x.v.Parts) && at < x.off+x.n; i++ {
		size := x.v.Parts[i].Size
		if from, to := max(x.off-at, 0), min(x.off+x.n-at, size); from < to {
			partOff, partN := sse.StoredRange(size, from, to-from)
			off, n = off+partOff, n+partN
		} else {
			off += sse.StoredSize(size)
		}
		at += size
	}
	return off, n
}

// send decrypts and sends the next n stored bytes.
func (d *decrypter) send(ctx context.Context, pieces [][]byte, n int64) (err error) {
	if d.buf = d.download.Borrow(ctx, int(min(max(n, sse.StoredSegment), plainBuffer))); d.buf != nil {
		defer d.buf.Release()
		d.out = d.buf.B[:0:d.buf.Size]
	} else {
		d.spare = slices.Grow(d.spare, sse.StoredSegment)
		d.out = d.spare
	}
	for _, p := range pieces {
		for len(p) > 0 {
			if p, err = d.consume(p); err != nil {
				return err
			}
		}
	}
	return d.flush()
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

func (d *decrypter) flush() error {
	out := d.out
	if d.out = d.out[:0]; len(out) == 0 {
		return nil
	}
	return d.download.Send(d.buf, [][]byte{out})
}
