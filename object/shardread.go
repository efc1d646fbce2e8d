package object

import (
	"context"
	"time"

	"objstore/shard"
)

// pinnable returns r's buffer if its drive may read straight into it, or nil. A hung drive must not
// pin the memory for rebuilding or for small windows, so a small window first has to leave its share.
func (f *fetch) pinnable(r *shardRead) *shard.Buf {
	if r.lease != f.main {
		return nil
	}
	if r.lease.weight <= smallSlab {
		gate, savesCopy := f.e.admit.read, r.at.node == f.e.cfg.Node && len(r.data) >= shard.MinPinnedRead
		if !savesCopy || gate.scarce() || !gate.moveToBulk(r.lease, gate.bulk.acquireFree) {
			return nil
		}
	}
	return r.lease.buf
}

// read is the goroutine of one read. It keeps l, and sends no result, until nothing can write to dst.
func (f *fetch) read(i int, t *target, l *lease, lo int64, buf *shard.Buf, dst []byte, began time.Time) {
	growStack(0)
	err := f.readFrom(f.ctx, t, lo, buf, dst)
	l.release()
	f.results <- readResult{i, err, time.Since(began)}
}

// growStack extends a new goroutine's stack to 16 KiB while there are few frames to move. Otherwise
// the runtime doubles it several times, deep inside each read. The index keeps the frame from being
// optimized away.
//
//go:noinline
func growStack(i int) byte {
	var frame [10 << 10]byte
	return frame[i]
}

// readFrom fills dst from one drive, and checks it. If buf is not nil, dst lies inside it, and a
// local drive may read straight into it. The call then outlasts ctx for as long as that drive hangs.
func (f *fetch) readFrom(ctx context.Context, t *target, lo int64, buf *shard.Buf, dst []byte) error {
	err := f.readOnce(ctx, t, lo, buf, dst)
	if err != nil && stale(err) { // this node's map is old: refresh it and try once more
		if v, serr := f.e.d.Cluster.Sync(ctx); serr == nil && v.Drives[t.ref.Drive] != nil {
			fresh := f.e.target(v, v.Drives[t.ref.Drive], t.ref.Blob, t.ref.Index)
			err = f.readOnce(ctx, &fresh, lo, buf, dst)
		}
	}
	return err
}

func (f *fetch) readOnce(ctx context.Context, t *target, lo int64, buf *shard.Buf, dst []byte) error {
	ep := f.e.endpoint(t.node, f.src.g.ShardLen(), "get")
	req := shard.ReadRequest{Ref: t.ref, Offset: uint64(lo), Length: uint64(len(dst)), Digest: f.src.blob.Digests[t.ref.Index]}
	err := shard.ReadBufChecked(ctx, ep, req, buf, dst)
	shard.AwaitRead(err)
	return err
}
