package store

import (
	"context"
	"os"
	"syscall"
	"testing"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
	"objstore/shard/internal/splice"
	"objstore/shard/internal/splice/splicetest"
)

func (f *faultFile) Splice(off int64, n int) (*splice.Pipe, error) {
	if err := f.fs.do("splice", f.path); err != nil {
		return nil, err
	}
	return f.File.Splice(off, n)
}

// spliceRig returns a store with one shard in a file, and a request for its last two blocks.
func spliceRig(t *testing.T, limits Limits) (*rig, *faultFS, shard.ReadRequest) {
	t.Helper()
	splicetest.NeedPipes(t, 1)
	fs := newFaultFS()
	r := newRig(t, 1, func(c *Config) { c.FS, c.Limits = fs, limits })
	spec := specOf(1, shard.SegmentLimit)
	r.mustPut(spec)
	t.Cleanup(func() { testwait.Until(t, "all pipes are closed", func() bool { return r.pipes.Load() == 0 }) })
	return r, fs, shard.ReadRequest{Ref: spec.Ref, Offset: spec.Length - 2*shard.BlockSize, Length: 2 * shard.BlockSize}
}

func (r *rig) mustDecline(req shard.ReadRequest) {
	r.t.Helper()
	cells, _, err := r.Splice(testCtx(r.t), req)
	if cells != nil {
		cells.Close()
	}
	if cells != nil || err != nil {
		r.t.Fatalf("got %v and error %v, want the request declined", cells, err)
	}
}

func TestSpliceDeclinesSmallRecordsAndFileSystemsWithoutIt(t *testing.T) {
	r, fs, req := spliceRig(t, Limits{})
	record := specOf(1, shard.SegmentLimit/2)
	r.mustPut(record)
	r.mustDecline(shard.ReadRequest{Ref: record.Ref, Length: record.Length})
	fs.set(failOn("splice", "", splice.ErrUnavailable))
	r.mustDecline(req)
}

func TestPipesAreBounded(t *testing.T) {
	splicetest.NeedPipes(t, maxPipes+1)
	r, _, req := spliceRig(t, Limits{})
	for range maxPipes {
		cells, _, err := r.Splice(testCtx(t), req)
		if cells == nil {
			splicetest.NeedPipes(t, 1) // another process of this user may have used up the quota
			t.Fatalf("no pipe within the limit; error %v", err)
		}
		t.Cleanup(cells.Close)
	}
	r.mustDecline(req)
}

func TestSpliceReportsDamageLikeRead(t *testing.T) {
	r, fs, req := spliceRig(t, Limits{})
	expect := func(req shard.ReadRequest, kind oerr.Kind) {
		t.Helper()
		_, _, err := r.Splice(testCtx(t), req)
		wantKind(t, err, kind)
	}
	other := req
	other.Digest = 1
	expect(other, oerr.Corrupt)
	other.Index++
	expect(other, oerr.ShardMissing)

	fs.set(failOn("splice", "", syscall.EIO))
	expect(req, oerr.Corrupt)

	fs.set(nil) // the file stays open, so only the read can notice that it is short
	if err := os.Truncate(shardPath(r.cfg.Drives[0].Path, keyOf(req.Blob, req.Index)), int64(req.Offset)); err != nil {
		t.Fatal(err)
	}
	expect(req, oerr.Corrupt)
}

func TestAStuckSpliceHoldsNeitherItsCallerNorCachedReads(t *testing.T) {
	r, fs, req := spliceRig(t, Limits{ReadWorkers: 1})
	ctx, cancel := context.WithCancel(testCtx(t))
	defer cancel()
	release := make(chan struct{})
	defer close(release)
	fs.set(func(op, _ string) error {
		if op == "splice" {
			cancel()
			<-release
		}
		return nil
	})
	_, _, err := r.Splice(ctx, req)
	wantKind(t, err, oerr.Canceled)
	r.mustDecline(req)
}
