package object

import (
	"context"
	"time"

	"objstore/shard"
)

// read is the goroutine of one read.
func (f *fetch) read(i int, t *target, l *lease, lo int64, dst []byte, began time.Time) {
	err := f.readFrom(f.ctx, t, lo, dst)
	l.release()
	f.results <- readResult{i, err, time.Since(began)}
}

// readFrom fills dst from one drive, and checks it.
func (f *fetch) readFrom(ctx context.Context, t *target, lo int64, dst []byte) error {
	err := f.readOnce(ctx, t, lo, dst)
	if err != nil && stale(err) { // this node's map is old: refresh it and try once more
		if v, serr := f.e.d.Cluster.Sync(ctx); serr == nil && v.Drives[t.ref.Drive] != nil {
			fresh := f.e.target(v, v.Drives[t.ref.Drive], t.ref.Blob, t.ref.Index)
			err = f.readOnce(ctx, &fresh, lo, dst)
		}
	}
	return err
}

func (f *fetch) readOnce(ctx context.Context, t *target, lo int64, dst []byte) error {
	ep := f.e.endpoint(t.node, f.src.g.ShardLen(), "get")
	return shard.ReadChecked(ctx, ep, shard.ReadRequest{Ref: t.ref, Offset: uint64(lo), Length: uint64(len(dst)), Digest: f.src.blob.Digests[t.ref.Index]}, dst)
}
