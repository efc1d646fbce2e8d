package object

import (
	"context"

	"objstore/internal/oerr"
	"objstore/metadata"
)

// extent is a run of a blob's body bytes.
type extent struct {
	src *source
	window
}

// partCursor walks the blobs that hold a range of an object. The zero value is at its end. Its offsets count
// stored bytes, and the first part that the version lists begins at Omitted.BytesBefore.
type partCursor struct {
	e        *Engine
	bucket   string
	v        *metadata.Version
	off, end int64 // the rest of the range
	part     int   // index of the next part
	at       int64 // where that part begins in the body
	err      error // why the walk ended early

	later []bodyRange // further ranges, of a batch
}

func (e *Engine) partsOf(bucket string, v *metadata.Version, off, n int64) partCursor {
	return partCursor{e: e, bucket: bucket, v: v, off: off, end: off + n, at: v.Omitted.BytesBefore}
}

// next returns the range's extent in the next blob. It reports false at the end and after an error.
func (c *partCursor) next(ctx context.Context) (x extent, ok bool) {
	if c.err == nil && c.off == c.end && len(c.later) > 0 {
		first, later := c.later[0], c.later[1:]
		*c = c.e.partsOf(c.bucket, first.v, first.off, first.n)
		c.later = later
	}
	for c.err == nil && c.off < c.end {
		v := c.v
		if c.part == len(v.Parts) {
			c.err = oerr.Errorf("object.read", oerr.Corrupt, "object %q: its parts hold %d bytes, its row says %d", v.Key, c.at, v.Size)
			break
		}
		p := &v.Parts[c.part]
		size := v.Encryption.StoredSize(p.Size)
		x.window = window{c.off - c.at, min(c.end, c.at+size) - c.off}
		c.part, c.at = c.part+1, c.at+size
		if x.n <= 0 {
			continue
		}
		if p.Blob == nil || p.Blob.Size != size {
			c.err = oerr.Errorf("object.read", oerr.Corrupt, "object %q part %d: %d bytes without a blob of that size", v.Key, p.Number, p.Size)
			break
		}
		c.off += x.n
		x.src, c.err = c.e.newSource(ctx, c.bucket, v.Key, v.ID, p.Blob)
		return x, c.err == nil
	}
	return x, false
}

// eachPart calls f for each blob that bytes [off, off+n) of an object lie in: for bytes [from, from+n) of the blob, which
// begin at at of the range.
func (e *Engine) eachPart(ctx context.Context, bucket string, v *metadata.Version, off, n int64, f func(src *source, from, n, at int64) error) error {
	for parts := e.partsOf(bucket, v, off, n); ; {
		at := parts.off - off
		x, ok := parts.next(ctx)
		if !ok {
			return parts.err
		}
		if err := f(x.src, x.off, x.n, at); err != nil {
			return err
		}
	}
}
