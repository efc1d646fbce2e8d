package object

import (
	"context"

	"objstore/blob/read"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// OpenParts looks the current version up with one metadata read. withBody false is for HEAD; WriteRange of an inline
// body fails then. A multipart object has at least the selected parts, all from one version.
// WriteRange fails for bytes in an omitted part.
func (e *Engine) OpenParts(ctx context.Context, bucket, key string, withBody bool, parts metadata.PartSelection) (*Object, error) {
	return e.open(ctx, bucket, metadata.GetQuery(key, withBody, parts))
}

// open opens the version that a query returns.
func (e *Engine) open(ctx context.Context, bucket string, q *metadata.Query) (*Object, error) {
	const op = "object.open"
	key, withBody := q.Key, q.WithBody
	ans, release, err := e.lookup(ctx, bucket, q)
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	v := ans.Version
	if v == nil {
		return nil, oerr.Errorf(op, oerr.NoSuchKey, "no object %q in bucket %q", key, bucket)
	}
	if err := checkReadable(v, q.Target, withBody, ans.Body); err != nil {
		return nil, err
	}
	o := &Object{Version: *v, Close: release}
	o.Version.Replication = e.replicationStatus(ans.Replication)
	locked := e.lock(bucket, &o.Version, ans.Body)
	if locked != nil {
		o.Unlock = locked.unlock
	}
	o.WriteRange = func(ctx context.Context, w read.Client, off, n int64) error {
		if err := checkRange(v, withBody, off, n); err != nil || n == 0 {
			return err
		}
		if locked != nil {
			w.CountDetour(shard.DetourEncrypted, n)
			return locked.writeRange(ctx, w, off, n)
		}
		if v.Inline {
			w.CountDetour(shard.DetourSmall, n)
			_, err := w.Write(ans.Body[off : off+n])
			return err
		}
		return sender{e: e, bucket: bucket}.deliver(ctx, w, bodyRange{v: v, off: off, n: n})
	}
	return o, nil
}

// checkReadable fails if a lookup of target found a delete marker, or an incomplete inline body.
func checkReadable(v *metadata.Version, target metadata.VersionID, withBody bool, body []byte) error {
	if v.DeleteMarker {
		return deleteMarkerError(v, target)
	}
	if v.Inline && withBody && int64(len(body)) != v.Encryption.StoredSize(v.Size) {
		return oerr.Errorf("object.open", oerr.Corrupt, "object %q has an inline body of %d bytes, its row says %d", v.Key, len(body), v.Size)
	}
	return nil
}

// checkRange fails unless v was opened with what is needed to read bytes [off, off+n).
func checkRange(v *metadata.Version, withBody bool, off, n int64) error {
	const op = "object.read"
	switch {
	case off < 0 || n < 0 || off > v.Size || n > v.Size-off:
		return oerr.Errorf(op, oerr.InvalidRange, "bytes %d+%d of a body of %d", off, n, v.Size)
	case n == 0:
	case !v.HasPartsFor(off, n):
		return oerr.Errorf(op, oerr.Internal, "object %q was opened without the parts for bytes %d+%d", v.Key, off, n)
	case v.Inline && !withBody:
		return oerr.Errorf(op, oerr.InvalidArgument, "object %q was opened without its body", v.Key)
	}
	return nil
}
