package drives

import (
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/node/internal/storage/folder"
	"objstore/shard"
	"objstore/shard/store"
)

// thinFS claims to have space, but fails to sync while it is full, as a thinly provisioned volume does.
type thinFS struct {
	store.FS
	full atomic.Bool
}

func (f *thinFS) SyncDir(path string) error {
	if f.full.Load() {
		return syscall.ENOSPC
	}
	return f.FS.SyncDir(path)
}

func TestAShardStoreThatStoppedForLackOfSpaceIsReopenedAndNotFenced(t *testing.T) {
	r, fs := newRig(t), &thinFS{FS: store.OS()}
	r.fs = fs
	r.start()
	r.publish()
	r.register()
	fs.full.Store(true)
	if err := r.writeShard(); !noSpace(err) {
		t.Fatalf("a write to a full drive: %v", err)
	}
	r.step()
	if r.sent(cluster.OpDriveState) {
		t.Fatal("the drive was fenced")
	}
	fs.full.Store(false)
	d := r.all()[0]
	r.must(d.do(t.Context(), func() error {
		d.closedAt = time.Time{}
		return nil
	}))
	r.step()
	r.must(r.writeShard())
}

func (r *rig) writeShard() error {
	const length = shard.BlockSize
	ctx := r.t.Context()
	spec := shard.Spec{Ref: shard.Ref{Drive: 1, Incarnation: 1, Epoch: 1, Blob: ident.New()}, K: 2, M: 2, CellSize: 64 << 10,
		Length: length, BodyLen: 2 * length, Bucket: ident.New(), Key: "key", Version: ident.New(),
		Writer: shard.WriterID{Node: 1, StartID: ident.New(), Put: 1}, Attempt: 1}
	w, err := r.cfg.Shards.Create(ctx, spec)
	if err != nil {
		return err
	}
	defer w.Abort(nil)
	buf, err := shard.NewPool(1<<20).Get(ctx, length)
	r.must(err)
	defer buf.Release()
	r.must(w.Append(ctx, buf, buf.B, shard.AppendCRCs(nil, spec.Blob, 0, 0, buf.B)))
	_, err = w.Commit(ctx)
	return err
}

func TestAFullFolderGetsASharedFileLater(t *testing.T) {
	r := newRig(t)
	r.start()
	temporary := r.path(folder.SeedsFile + ".tmp")
	r.must(os.Symlink("/dev/full", temporary))
	if err := r.Share(t.Context(), folder.SeedsFile, []string{"n2"}); !noSpace(err) {
		t.Fatalf("no folder has the file, but the result is %v", err)
	}
	r.must(os.Remove(temporary))
	r.step()
	if !r.exists(folder.SeedsFile) {
		t.Error("the file was not written when there was room")
	}
}
