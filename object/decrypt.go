package object

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
)

// decrypter turns the stored bytes that a download fetches into the plaintext of its ranges.
//
// Other readers share the windows, and late reads and reconstruction use their buffers. So windows keep
// their ciphertext, and each segment is opened into a second buffer. The invariant: the client gets no
// byte of a segment whose tag was not verified.
//
// With an outbox, the decrypter only notes where each whole segment belongs in the buffer. The outbox
// opens them on other cores, and sends the buffer if all are genuine.
type decrypter struct {
	download *read.Download
	outbox   *read.Outbox // or nil
	ranges   []bodyRange  // the plaintext that is left

	// The position in ranges[0].v.
	part   int
	partAt int64       // where the part begins, counted from the first one that the version lists
	cipher *partCipher // of the part; nil until seek

	partial []byte          // the beginning of a segment that lies in several pieces
	out     []byte          // plaintext that is not sent yet
	buf     *blob.Buffer    // holds out, or is nil
	spare   []byte          // stands in for a buffer of the pool
	sealed  []sealedSegment // that have their places in out, but are not opened yet
}

// partCipher opens the segments of one part, and names the part in its errors.
type partCipher struct {
	*sse.Body
	key  string
	blob ident.ID
}

func (c *partCipher) open(dst, stored []byte, segment int64) ([]byte, error) {
	plain, err := c.Open(dst, stored, segment)
	if err != nil {
		return nil, fmt.Errorf("object %q, blob %s: %w", c.key, c.blob, err)
	}
	return plain, nil
}

// sealedSegment is a call of partCipher.open that is left to the outbox.
type sealedSegment struct {
	cipher      *partCipher
	dst, stored []byte
	number      int64
}

// openAll may run on any goroutine.
func openAll(segments []sealedSegment) error {
	var own partCipher
	for i, s := range segments {
		if i == 0 || s.cipher != segments[i-1].cipher {
			own = partCipher{s.cipher.Clone(), s.cipher.key, s.cipher.blob}
		}
		if _, err := own.open(s.dst, s.stored, s.number); err != nil {
			return err
		}
	}
	return nil
}

func (x bodyRange) inEncryptedBlobs() bool { return x.key != nil && !x.v.Inline }

// decrypt prepares a download to deliver plaintext ranges, and returns the stored ranges to fetch.
// Those may be the same slice. The caller must close the download's outbox.
func decrypt(download *read.Download, ranges []bodyRange) []bodyRange {
	download.Filter = nil
	if !slices.ContainsFunc(ranges, bodyRange.inEncryptedBlobs) {
		return ranges
	}
	stored, total := slices.Clone(ranges), int64(0)
	for i, x := range ranges {
		total += x.n
		if x.inEncryptedBlobs() {
			stored[i].off, stored[i].n = x.stored()
		}
	}
	d := &decrypter{download: download, outbox: download.OpenOutbox(total), ranges: slices.Clone(ranges)}
	download.Filter = d.send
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
	defer func() {
		if d.outbox != nil {
			err = cmp.Or(d.outbox.AwaitFills(), err)
		}
		if d.buf != nil {
			d.buf.Release()
		}
		d.buf, d.out = nil, nil
	}()
	size := int(blob.SizeOf(int(min(max(n, sse.StoredSegment), read.OutputBytes))))
	for _, p := range pieces {
		for len(p) > 0 {
			if err = d.makeRoom(ctx, size); err != nil {
				return err
			}
			if p, err = d.consume(p); err != nil {
				return err
			}
		}
	}
	return d.flush()
}

// makeRoom ensures that out has room for a segment. A new buffer has size bytes if there is memory.
func (d *decrypter) makeRoom(ctx context.Context, size int) (err error) {
	if cap(d.out)-len(d.out) >= sse.PlainSegment {
		return nil
	}
	if err := d.flush(); err != nil || d.out != nil {
		return err
	}
	if d.outbox == nil {
		d.buf = d.download.Borrow(ctx, size)
	} else if d.buf, err = d.outbox.Borrow(ctx, size); err != nil {
		return err
	}
	if d.buf != nil {
		d.out = d.buf.B[:0:size]
	} else {
		d.spare = slices.Grow(d.spare, sse.StoredSegment)
		d.out = d.spare
	}
	return nil
}

// queues reports whether out will go to the outbox.
func (d *decrypter) queues() bool { return d.outbox != nil && d.buf != nil }

// consume takes at most one segment from p, and returns the rest.
func (d *decrypter) consume(p []byte) ([]byte, error) {
	x := d.ranges[0]
	if !x.inEncryptedBlobs() { // in a batch
		n := min(int64(len(p)), x.n, sse.PlainSegment)
		d.out = append(d.out, p[:n]...)
		d.advance(n)
		return p[n:], nil
	}
	off := d.seek(x)
	segment, skip := off/sse.PlainSegment, off%sse.PlainSegment
	size, inWindow := d.cipher.PlainLen(segment), len(d.partial) == 0
	stored, rest := d.assemble(p, size+sse.TagSize)
	if stored == nil {
		return nil, nil
	}
	dst, n := d.out[len(d.out):], min(int64(size)-skip, x.n)
	if d.queues() && inWindow && n == int64(size) {
		if d.sealed == nil {
			d.sealed = make([]sealedSegment, 0, cap(dst)/sse.PlainSegment)
		}
		d.sealed = append(d.sealed, sealedSegment{d.cipher, dst, stored, segment})
	} else if plain, err := d.cipher.open(dst, stored, segment); err != nil {
		return nil, err
	} else if skip > 0 {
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
		d.partAt += x.v.Parts[d.part].Size
		d.part++
		d.cipher = nil
	}
	p := &x.v.Parts[d.part]
	if d.cipher == nil {
		d.cipher = &partCipher{x.key.Body(p.Salt, p.Size), x.v.Key, p.Blob.ID}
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
		d.part = 0
		d.partAt = 0
		d.cipher = nil
	}
	d.ranges = skipBytes(d.ranges, n)
}

// flush sends or queues the plaintext. A queued buffer belongs to the outbox.
func (d *decrypter) flush() error {
	out := d.out
	d.out = d.out[:0]
	if len(out) == 0 {
		return nil
	}
	sealed := d.sealed
	if d.queues() {
		d.outbox.Queue(d.buf, len(out), func() error { return openAll(sealed) })
		d.buf = nil
		d.out = nil
		d.sealed = nil
		return nil
	}
	return d.download.Send(d.buf, [][]byte{out})
}
