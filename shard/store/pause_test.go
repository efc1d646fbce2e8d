package store

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

const (
	pausedRecord = 640 << 10
	pausedFile   = 2 << 20
)

// tryPause begins a shard, and pauses after each of its first two blocks.
func (r *rig) tryPause(ctx context.Context, spec *shard.Spec) (shard.Writer, error) {
	w, err := r.Create(ctx, *spec)
	data := content(spec)
	for off := 0; err == nil && off < 2*shard.BlockSize; off += shard.BlockSize {
		if err = r.append(ctx, w, spec, uint64(off), data[off:off+shard.BlockSize]); err == nil {
			err = w.Pause(ctx)
		}
	}
	return w, err
}

func (r *rig) mustPause(spec *shard.Spec) shard.Writer {
	r.t.Helper()
	w, err := r.tryPause(testCtx(r.t), spec)
	must(r.t, err)
	return w
}

// finishPaused completes what tryPause began.
func (r *rig) finishPaused(ctx context.Context, w shard.Writer, spec *shard.Spec) error {
	defer w.Abort(nil)
	err := r.append(ctx, w, spec, 2*shard.BlockSize, content(spec)[2*shard.BlockSize:])
	if err == nil {
		_, err = w.Commit(ctx)
	}
	return err
}

// openShardFiles lists this process's descriptors of files in the drive's shard folders.
func (r *rig) openShardFiles() (open []string) {
	fds, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range fds {
		if to, _ := os.Readlink(fd); strings.HasPrefix(to, r.cfg.Drives[0].Path+"/shards/") {
			open = append(open, fd)
		}
	}
	return open
}

func (r *rig) wantNoShardFiles() {
	r.t.Helper()
	if names, _ := filepath.Glob(r.cfg.Drives[0].Path + "/shards/*/*"); len(names) > 0 {
		r.t.Fatalf("%v were left", names)
	}
}

func TestAPausedWriterHoldsNoBufferWorkerOrPlaceOfOtherWriters(t *testing.T) {
	r := newRig(t, 1, func(c *Config) {
		onDisk(t)(c)
		c.Limits = Limits{MaxWriters: 1, WriteWorkers: 1, MaxPaused: 4}
	})
	d := r.all()[0]
	specs := []shard.Spec{specOf(1, pausedRecord), specOf(1, pausedFile), specOf(1, pausedRecord), specOf(1, pausedFile)}
	specs[3].Writer.Node++
	var writers []shard.Writer
	for i := range 3 {
		writers = append(writers, r.mustPause(&specs[i]))
		if r.pool.InUse() != 0 || d.copies.InUse() != 0 || len(d.writes.slots) != 1 {
			t.Fatalf("paused with %d and %d bytes of buffers, and %d free workers", r.pool.InUse(), d.copies.InUse(), len(d.writes.slots))
		}
	}
	for _, length := range []uint64{pausedRecord, pausedFile} { // this gateway has its share
		spec := specOf(1, length)
		_, err := r.tryPause(testCtx(t), &spec)
		wantKind(t, err, oerr.Busy)
		testwait.Until(t, "the refused writer is gone", func() bool { return d.claims.len() == 3 })
	}
	writers = append(writers, r.mustPause(&specs[3]))
	r.mustPut(specOf(1, 4096))
	for i, w := range writers {
		must(t, r.finishPaused(testCtx(t), w, &specs[i]))
	}
	if n := d.claims.paused.Used(); n != 0 || d.claims.mu.writers != 0 {
		t.Errorf("%d paused and %d other writers are left", n, d.claims.mu.writers)
	}
	testwait.Until(t, "the spools are closed", func() bool { return len(r.openShardFiles()) == 0 })
	for i := range specs {
		r.mustCheck(&specs[i])
	}
}

func TestOnlyCommittedShardsSurviveACrashWhetherTheyPausedOrNot(t *testing.T) {
	for _, loseIndex := range []bool{false, true} {
		r := newRig(t, 1, nil)
		done := specOf(1, pausedRecord)
		open := specOf(1, pausedRecord)
		old := specOf(1, pausedRecord)
		must(t, r.finishPaused(testCtx(t), r.mustPause(&done), &done))
		r.mustPut(old)
		repair := old
		repair.Repair = true
		r.mustPause(&repair)
		r.mustPause(&open)
		r.wantNoShardFiles() // a paused small shard becomes an ordinary record

		// The crash undoes an unlink, and the client's first block looks like a newer format's header.
		spool := make([]byte, spoolStart+headerSize)
		putPrefix(spool[spoolStart:], kindFooter+1, 0, owner{})
		seal(spool[spoolStart:])
		name := shardPath(r.cfg.Drives[0].Path, keyOf(open.Blob, open.Index)) + "." + ident.New().String() + repairSuffix
		must(t, os.WriteFile(name, spool, 0o600))
		r.crash()
		if fds := r.openShardFiles(); len(fds) > 0 {
			t.Fatalf("%v are open after Close", fds)
		}
		if loseIndex {
			must(t, os.RemoveAll(r.cfg.Drives[0].Path+"/index"))
		}
		r.open()
		r.wantNoShardFiles()
		r.mustCheck(&done)
		r.mustCheck(&old)
		if got := r.state(&open, true).State; got != shard.StateMissing {
			t.Fatalf("a shard that was only paused is %v", got)
		}
	}
}

func TestADamagedSpoolIsNeverAcknowledged(t *testing.T) {
	r := newRig(t, 1, nil)
	for _, damage := range []func(path string){
		func(path string) { flip(t, path, spoolStart+shard.BlockSize+7) },
		func(path string) { must(t, os.Truncate(path, spoolStart+shard.BlockSize)) },
	} {
		spec := specOf(1, pausedRecord)
		w := r.mustPause(&spec)
		damage(r.openShardFiles()[0])
		wantKind(t, r.finishPaused(testCtx(t), w, &spec), oerr.Corrupt)
		if got := r.state(&spec, true).State; got != shard.StateMissing {
			t.Fatalf("the shard is %v", got)
		}
		testwait.Until(t, "the spool is closed", func() bool { return len(r.openShardFiles()) == 0 })
	}
}

func TestAFailedPauseEndsTheWriter(t *testing.T) {
	for _, c := range []struct {
		op   string
		err  error
		kind oerr.Kind
	}{{"open", syscall.EMFILE, oerr.Busy}, {"pwritev", syscall.ENOSPC, oerr.DriveFull}, {"pwritev", syscall.EIO, oerr.DriveFenced}} {
		for _, length := range []uint64{pausedRecord, pausedFile} {
			r, fs, _ := faultRig(t, nil)
			fs.set(failOn(c.op, "/shards/", c.err))
			spec := specOf(1, length)
			w, err := r.tryPause(testCtx(t), &spec)
			wantKind(t, err, c.kind)
			fs.set(nil)
			wantKind(t, r.finishPaused(testCtx(t), w, &spec), c.kind)
			d := r.all()[0]
			testwait.Until(t, "nothing is held", func() bool { return d.claims.len() == 0 && r.pool.InUse() == 0 && len(r.openShardFiles()) == 0 })
			if fenced := d.fenceCause() != nil; fenced != (c.kind == oerr.DriveFenced) {
				t.Errorf("%v: fenced is %v", c.err, fenced)
			}
		}
	}
}

func TestAHungDriveDoesNotHoldAPauseOrTheCommitAfterIt(t *testing.T) {
	for _, c := range []struct {
		op     string
		length uint64
	}{{"pwritev", pausedRecord}, {"pwritev", pausedFile}, {"pread", pausedRecord}} {
		r, fs, _ := faultRig(t, nil)
		hung, release := hangOn(t, fs, c.op, r.cfg.Drives[0].Path+"/shards/")
		ctx, cancel := context.WithCancel(testCtx(t))
		spec, ended := specOf(1, c.length), make(chan error, 1)
		go func() {
			w, err := r.tryPause(ctx, &spec)
			if err == nil {
				err = r.finishPaused(ctx, w, &spec)
			}
			ended <- err
		}()
		testwait.Until(t, "the drive hangs", func() bool { return hung.Load() > 0 })
		cancel()
		testwait.Until(t, "the call returns", func() bool { return len(ended) > 0 })
		wantKind(t, <-ended, oerr.Canceled)
		if r.pool.InUse()+r.all()[0].copies.InUse() == 0 {
			t.Error("the drive's buffer was given back while it is in use")
		}
		release()
		testwait.Until(t, "nothing is held", func() bool {
			return r.pool.InUse()+r.all()[0].copies.InUse() == 0 && len(r.openShardFiles()) == 0 && r.all()[0].claims.len() == 0
		})
		r.wantNoShardFiles()
	}
}
