package object

import (
	"context"

	"objstore/blob/read"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// partCursor walks the blobs that hold ranges of objects. Its offsets count stored bytes, and the
// first part that a version lists begins at Omitted.BytesBefore.
type partCursor struct {
	e      *Engine
	bucket string
	later  []bodyRange

	// The present range.
	v        *metadata.Version
	off, end int64 // its rest
	part     int   // index of the next part
	at       int64 // where that part begins in the body
	shift    int64 // from an offset in the body to its position in the response
}

// extents walks the blobs of several ranges.
func (e *Engine) extents(bucket string, ranges ...bodyRange) read.Extents {
	return (&partCursor{e: e, bucket: bucket, later: ranges}).next
}

// next is a read.Extents.
func (c *partCursor) next(ctx context.Context) (x read.Extent, err error) {
	const op = "object.read"
	if c.off == c.end {
		if len(c.later) == 0 {
			return x, nil
		}
		r := &c.later[0]
		c.v = r.v
		c.off = r.off
		c.end = r.off + r.n
		c.part = 0
		c.at = r.v.Omitted.BytesBefore
		c.shift, c.later = r.at-r.off, c.later[1:]
	}
	for v := c.v; c.part < len(v.Parts); {
		p := &v.Parts[c.part]
		size := v.Encryption.StoredSize(p.Size)
		x.Off, x.N = c.off-c.at, min(c.end, c.at+size)-c.off
		c.part, c.at = c.part+1, c.at+size
		if x.N <= 0 {
			continue
		}
		if p.Blob == nil || p.Blob.Size != size {
			return x, oerr.Errorf(op, oerr.Corrupt, "object %q part %d: %d bytes without a blob of that size",
				v.Key, p.Number, p.Size)
		}
		x.At = c.off + c.shift
		c.off += x.N
		owner := read.Owner{Bucket: c.bucket, Key: v.Key, Version: v.ID}
		if x.Source, err = c.e.reader.Open(ctx, p.Blob, owner); err == nil {
			x.Source.Ranged = x.N < size
		}
		return x, err
	}
	return x, oerr.Errorf(op, oerr.Corrupt, "object %q: its parts hold %d bytes, its row says %d",
		c.v.Key, c.at, c.v.Size)
}
