package object

import (
	"context"

	"objstore/internal/blob/read"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// partCursor walks the blobs that hold a range of an object. Its offsets count stored bytes, and
// the first part that the version lists begins at Omitted.BytesBefore.
type partCursor struct {
	e        *Engine
	bucket   string
	v        *metadata.Version
	off, end int64 // the rest of the range
	part     int   // index of the next part
	at       int64 // where that part begins in the body
}

func (e *Engine) partsOf(bucket string, r bodyRange) partCursor {
	return partCursor{e: e, bucket: bucket, v: r.v, off: r.off, end: r.off + r.n, at: r.v.Omitted.BytesBefore}
}

// next returns the range's extent in the next blob. The range must not be at its end.
func (c *partCursor) next(ctx context.Context) (x read.Extent, err error) {
	const op = "object.read"
	for v := c.v; c.part < len(v.Parts); {
		p := &v.Parts[c.part]
		size := v.Encryption.StoredSize(p.Size)
		x.Off, x.N = c.off-c.at, min(c.end, c.at+size)-c.off
		if c.part, c.at = c.part+1, c.at+size; x.N <= 0 {
			continue
		}
		if p.Blob == nil || p.Blob.Size != size {
			return x, oerr.Errorf(op, oerr.Corrupt, "object %q part %d: %d bytes without a blob of that size", v.Key, p.Number, p.Size)
		}
		c.off += x.N
		x.Source, err = c.e.reader.Open(ctx, p.Blob, read.Owner{Bucket: c.bucket, Key: v.Key, Version: v.ID})
		return x, err
	}
	return x, oerr.Errorf(op, oerr.Corrupt, "object %q: its parts hold %d bytes, its row says %d", c.v.Key, c.at, c.v.Size)
}

// extents walks the blobs of several ranges.
func (e *Engine) extents(bucket string, ranges ...bodyRange) read.Extents {
	var parts partCursor
	return func(ctx context.Context) (read.Extent, error) {
		if parts.off == parts.end {
			if len(ranges) == 0 {
				return read.Extent{}, nil
			}
			parts, ranges = e.partsOf(bucket, ranges[0]), ranges[1:]
		}
		return parts.next(ctx)
	}
}
