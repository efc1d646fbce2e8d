package object

import (
	"context"
	"slices"
	"time"

	"objstore/blob/readlease"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
)

// fullMemory is how long SawFullDrive remembers a refusal after the drive is tried again.
const fullMemory = time.Minute

// lookup finds the version that a query names. If the body will be read, its blobs are protected from garbage collection
// until release is called. After an error there is nothing to release.
func (e *Engine) lookup(ctx context.Context, bucket string, q *metadata.Query) (ans *metadata.Answer, release func(), err error) {
	if !q.WithBody {
		ans, err = e.query(ctx, bucket, q)
		return ans, func() {}, err
	}
	lease := e.leases.Acquire(q.Key)
	ans, err = e.query(ctx, bucket, q)
	if err != nil {
		lease.Release()
		return ans, func() {}, err
	}
	holdBlobs(lease, ans.Version)
	return ans, lease.Release, nil
}

// holdBlobs narrows a lease to the blobs of v, or releases it if there are none. v may be nil.
func holdBlobs(lease *readlease.Lease, v *metadata.Version) {
	if v == nil || v.DeleteMarker || v.Inline {
		lease.Release()
		return
	}
	blobs := make([]ident.ID, 0, len(v.Parts))
	for i := range v.Parts {
		if b := v.Parts[i].Blob; b != nil {
			blobs = append(blobs, b.ID)
		}
	}
	lease.Hold(blobs)
}

// ServeReadLeases is the handler of wire.MethodReadLeases. It tells a garbage collector which blobs are being read here.
func (e *Engine) ServeReadLeases(ctx context.Context, peer wire.Peer, req []byte) ([]byte, error) {
	return e.leases.Serve(ctx, peer, req)
}

// SawFullDrive reports whether a drive recently refused one of this gateway's shards for lack of space.
func (e *Engine) SawFullDrive() bool { return e.drives.AnyFull(time.Now().Add(-fullMemory)) }

// superseded reports whether a blob is known to be removed or replaced. Its shards may then be missing because
// they were collected, which is no fault of their drives.
func (e *Engine) superseded(b *badShard) bool {
	ref := metadata.BlobRef{Blob: *b.blob, Key: b.Key, Version: b.Version}
	dropped, err := ref.IsDropped(func(q *metadata.Query) (*metadata.Answer, error) {
		return e.query(e.ctx, b.bucket, q)
	})
	return dropped || oerr.Is(err, oerr.NoSuchBucket)
}

// confirmMissing drops the missing shards of superseded blobs from a batch, and emits the events of the other
// missing shards.
func (e *Engine) confirmMissing(batch []badShard) []badShard {
	superseded := map[ident.ID]bool{}
	return slices.DeleteFunc(batch, func(b badShard) bool {
		if b.missing == nil {
			return false
		}
		if _, asked := superseded[b.Blob]; !asked {
			superseded[b.Blob] = e.superseded(&b)
		}
		if !superseded[b.Blob] {
			e.d.OnEvent(*b.missing)
		}
		return superseded[b.Blob]
	})
}
