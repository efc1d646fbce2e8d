package read

import (
	"context"
	"time"

	"objstore/blob"
	"objstore/shard"
)

// maxShortRead is about the most bytes that cost less to copy over TCP than to offer and pull.
const maxShortRead = 768 << 10

// dialLength returns the length by which the Dialer chooses the transport for n bytes of a shard. A
// short read for a range, such as a Parquet footer, travels as a shard of its own length would.
func (src *Source) dialLength(n int) int64 {
	if src.Ranged && n <= maxShortRead {
		return int64(n)
	}
	return src.g.ShardLen()
}

// pinnable returns r's buffer if its drive may read straight into it, or nil. A hung drive must not
// pin the memory for decoding or for small windows, so a small window first has to leave its share.
func (f *fetch) pinnable(r *shardRead) *shard.Buf {
	if r.buf != f.main {
		return nil
	}
	if r.buf.Size <= blob.SmallBuffer {
		savesCopy := r.at.Node == f.r.Drives.Self && len(r.data) >= shard.MinPinnedRead
		if !savesCopy || f.r.Windows.Scarce() || !r.buf.ChargeBulk(f.ctx) {
			return nil
		}
	}
	return r.buf.Buf
}

// read is the goroutine of one read. It keeps buf, and sends no result, while dst may be written to.
func (f *fetch) read(i int, t *blob.Target, buf *blob.Buffer, lo int64, pin *shard.Buf, dst []byte, began time.Time) {
	growStack(0)
	var err error
	switch {
	case f.rebuild != nil:
		err = f.rebuild.read(f, t, lo, dst)
	case f.unmapped != nil:
		err = f.unmapped.read(i, lo, dst)
	default:
		err = f.readFrom(f.ctx, t, lo, pin, dst)
	}
	buf.Release()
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
func (f *fetch) readFrom(ctx context.Context, t *blob.Target, lo int64, buf *shard.Buf, dst []byte) error {
	err := f.readOnce(ctx, t, lo, buf, dst)
	if err != nil && blob.IsStale(err) { // this node's map is old: refresh it and try once more
		if v, serr := f.r.Drives.Cluster.Sync(ctx); serr == nil && v.Drives[t.Ref.Drive] != nil {
			fresh := f.r.Drives.Target(v, v.Drives[t.Ref.Drive], t.Ref.Blob, t.Ref.Index)
			err = f.readOnce(ctx, &fresh, lo, buf, dst)
		}
	}
	return err
}

func (f *fetch) readOnce(ctx context.Context, t *blob.Target, lo int64, buf *shard.Buf, dst []byte) error {
	ep := f.r.Drives.Endpoint(t.Node, f.src.dialLength(len(dst)), "get")
	req := shard.ReadRequest{Ref: t.Ref, Offset: uint64(lo), Length: uint64(len(dst)),
		Digest: f.src.Blob.Digests[t.Ref.Index]}
	err := ep.ReadChecked(ctx, req, buf, dst)
	shard.AwaitRead(err)
	return err
}
