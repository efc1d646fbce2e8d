package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

// faultRig is a rig whose drives go through a faultFS, and that counts what OnFence was told.
func faultRig(t *testing.T, change func(*Config)) (*rig, *faultFS, *atomic.Int32) {
	fs := newFaultFS()
	var fences atomic.Int32
	r := newRig(t, 1, func(c *Config) {
		c.FS = fs
		c.OnFence = func(d ident.Drive, cause error) {
			if d == 1 && cause != nil {
				fences.Add(1)
			}
		}
		if change != nil {
			change(c)
		}
	})
	t.Cleanup(func() { fs.set(nil) }) // before the rig's own close
	return r, fs, &fences
}

func TestAFailedWriteOrSyncFencesTheDriveForGood(t *testing.T) {
	for _, c := range []struct {
		op, part string
		err      error
		length   uint64
	}{
		{"fdatasync", "segments", syscall.EIO, 64 << 10},
		{"fdatasync", "segments", syscall.ENOSPC, 64 << 10}, // at a sync it is too late to say so
		{"pwritev", "segments", syscall.EIO, 64 << 10},
		{"fdatasync", "shards/", syscall.EIO, 1 << 20},
		{"fdatasync", "shards/", syscall.ENOSPC, 1 << 20},
		{"syncdir", "shards/", syscall.EIO, 1 << 20},
		{"pwritev", "shards/", syscall.EIO, 1 << 20},
		{"open", "shards/", syscall.EROFS, 1 << 20},
	} {
		t.Run(fmt.Sprintf("%s of %s: %v", c.op, c.part, c.err), func(t *testing.T) {
			r, fs, fences := faultRig(t, nil)
			small, large := specOf(1, 64<<10), specOf(1, 1<<20)
			r.mustPut(small)
			r.mustPut(large)
			fs.set(failOn(c.op, c.part, c.err))
			_, err := r.put(testCtx(t), specOf(1, c.length), 1<<20)
			wantKind(t, err, oerr.DriveFenced)
			fs.set(nil) // the next sync would succeed: it must not be asked
			for _, n := range []uint64{64 << 10, 1 << 20} {
				_, err = r.put(testCtx(t), specOf(1, n), 1<<20)
				wantKind(t, err, oerr.DriveFenced)
			}
			wantKind(t, r.Delete(testCtx(t), []shard.Ref{small.Ref})[0], oerr.DriveFenced)
			r.mustCheck(&small)
			r.mustCheck(&large)
			testwait.Until(t, "OnFence was called", func() bool { return fences.Load() == 1 })
			if st := r.Status()[0]; st.State != "fenced" || st.Cause == "" {
				t.Fatalf("status %+v, expected fenced with a cause", st)
			}
		})
	}
}

func TestNoSpaceAtAWriteIsAFullDriveAndNoMore(t *testing.T) {
	for _, c := range []struct {
		op, part string
		length   uint64
	}{{"fallocate", "segments", 64 << 10}, {"fallocate", "shards/", 1 << 20}, {"pwritev", "shards/", 1 << 20}, {"open", "shards/", 1 << 20}} {
		t.Run(c.op+" of "+c.part, func(t *testing.T) {
			r, fs, fences := faultRig(t, nil)
			fs.set(failOn(c.op, c.part, syscall.ENOSPC))
			spec := specOf(1, c.length)
			_, err := r.put(testCtx(t), spec, 1<<20)
			wantKind(t, err, oerr.DriveFull)
			fs.set(nil)
			testwait.Until(t, "the claim is gone", func() bool { return r.all()[0].claims.len() == 0 })
			if info := r.state(&spec, true); info.State != shard.StateMissing {
				t.Fatalf("state %v, expected missing", info.State)
			}
			r.mustPut(spec)
			r.mustCheck(&spec)
			if fences.Load() != 0 {
				t.Fatal("a full drive was fenced")
			}
		})
	}
}

func TestShortWritesAreContinued(t *testing.T) {
	r, fs, _ := faultRig(t, nil)
	fs.set(failOn("short", "", errors.New("short")))
	for _, n := range []uint64{256 << 10, 3 << 20} {
		spec := specOf(1, n)
		r.mustPut(spec)
		if info := r.state(&spec, true); info.State != shard.StateOK {
			t.Fatalf("%v: %s", info.State, info.Detail)
		}
		r.mustCheck(&spec)
	}
}

func TestUnreadableIsUnknownNeverMissingAndNoFence(t *testing.T) {
	r, fs, fences := faultRig(t, nil)
	for _, n := range []uint64{64 << 10, 1 << 20} {
		spec := specOf(1, n)
		r.mustPut(spec)
		cached := errors.New("nothing is cached")
		fs.set(func(op, path string) error {
			switch op {
			case "pread":
				return syscall.EIO
			case "cached":
				return cached
			}
			return nil
		})
		wantKind(t, r.check(&spec), oerr.Unavailable)
		_, err := r.Stat(testCtx(t), spec.Ref, true)
		wantKind(t, err, oerr.Unavailable)
		fs.set(nil)
		r.mustCheck(&spec)
	}
	if fences.Load() != 0 {
		t.Fatal("a failed read fenced the drive")
	}
}

// One place of a drive that cannot be read is one bad shard, for reads and checks, and a repair puts it elsewhere.
func TestAnUnreadablePlaceIsOneCorruptShardUntilARepairReplacesIt(t *testing.T) {
	for _, where := range []string{"header", "cells", "end"} {
		for _, n := range []uint64{64 << 10, 1 << 20} {
			t.Run(fmt.Sprintf("%s of %d bytes", where, n), func(t *testing.T) {
				r, fs, fences := faultRig(t, nil)
				other := specOf(1, n)
				r.mustPut(other)
				spec := specOf(1, n)
				r.mustPut(spec)
				info := r.state(&spec, false)
				off := int64(info.Offset)
				switch where {
				case "cells":
					off += headerSize + 8<<10
				case "end":
					off += int64(info.Size) - headerSize
				}
				r.all()[0].fds.closeAll()
				fs.ruin(t, info.Path, off, headerSize)
				bad := r.state(&spec, true)
				if bad.State != shard.StateCorrupt || !strings.Contains(bad.Detail, "unreadable") || bad.Blob != spec.Blob {
					t.Fatalf("state %v of %s, %q, expected corrupt because unreadable", bad.State, bad.Blob, bad.Detail)
				}
				if where == "cells" {
					wantKind(t, r.check(&spec), oerr.Corrupt)
				}
				if info := r.state(&other, true); info.State != shard.StateOK {
					t.Fatalf("the shard beside it is %v: %s", info.State, info.Detail)
				}
				free := r.Metrics()[0].PunchedBytes
				fixed := spec
				fixed.Repair, fixed.Attempt = true, 2
				r.mustPut(fixed)
				if info := r.state(&spec, true); info.State != shard.StateOK {
					t.Fatalf("after the repair: %v: %s", info.State, info.Detail)
				}
				r.mustCheck(&spec)
				r.mustCheck(&other)
				if n < shard.SegmentLimit {
					testwait.Until(t, "the old place is given back", func() bool { return r.Metrics()[0].PunchedBytes-free == int64(info.Size) })
				}
				if fences.Load() != 0 || r.Metrics()[0].Fenced {
					t.Fatal("a failed read fenced the drive")
				}
			})
		}
	}
}

// A crash leaves files whose rows are lost. One that cannot be read may have been acknowledged: it is kept, and bad.
func TestAnUnreadableFileWithoutARowIsKeptAsCorrupt(t *testing.T) {
	r, fs, _ := faultRig(t, nil)
	if err := r.all()[0].index.flush(); err != nil { // there is an index, and it lacks what comes now
		t.Fatal(err)
	}
	whole, broken := specOf(1, 1<<20), specOf(1, 1<<20)
	r.mustPut(whole)
	r.mustPut(broken)
	path := r.state(&broken, false).Path
	r.crash()
	fs.ruin(t, path, headerSize+1<<19, headerSize)
	r.open()
	if info := r.state(&broken, true); info.State != shard.StateCorrupt {
		t.Fatalf("unreadable cells: state %v, expected corrupt", info.State)
	}
	r.mustCheck(&whole)

	headless := specOf(1, 1<<20)
	r.mustPut(headless)
	path = r.state(&headless, false).Path
	r.crash()
	fs.ruin(t, path, 0, headerSize)
	r.open()
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("a file whose header cannot be read: %v, expected it to be left", err)
	}
	headless.Repair, headless.Attempt = true, 2
	r.mustPut(headless)
	r.mustCheck(&headless)
}

// A scan after a crash steps over what it cannot read, if that is not much and the drive answers elsewhere.
func TestAScanStepsOverUnreadableRecords(t *testing.T) {
	for _, where := range []string{"header", "cells", "segment header"} {
		t.Run(where, func(t *testing.T) {
			r, fs, _ := faultRig(t, nil)
			r.mustPut(specOf(1, 64<<10))
			if err := r.all()[0].index.flush(); err != nil { // it knows the segment, and lacks what comes now
				t.Fatal(err)
			}
			var specs [3]shard.Spec
			for i := range specs {
				specs[i] = specOf(1, 64<<10)
				r.mustPut(specs[i])
			}
			at := r.state(&specs[2], false) // the last: what comes next must not go there
			off := map[string]int64{"header": int64(at.Offset), "cells": int64(at.Offset) + headerSize, "segment header": 0}[where]
			r.crash()
			fs.ruin(t, at.Path, off, headerSize)
			r.open()
			if st := r.Status()[0]; st.State != "ok" {
				t.Fatalf("the drive is %s: %s", st.State, st.Cause)
			}
			for i := range specs {
				want := shard.StateOK
				if i == 2 && where != "segment header" {
					want = shard.StateMissing
				}
				if info := r.state(&specs[i], true); info.State != want {
					t.Errorf("shard %d is %v (%s), expected %v", i, info.State, info.Detail, want)
				}
			}
			if where == "segment header" {
				return
			}
			specs[2].Repair, specs[2].Attempt = true, 2
			r.mustPut(specs[2])
			r.mustCheck(&specs[2])
		})
	}
	t.Run("too many", func(t *testing.T) {
		r, fs, _ := faultRig(t, nil)
		for range 8 {
			r.mustPut(specOf(1, 64<<10))
		}
		path := r.all()[0].segmentPath(r.all()[0].log.activeNumber())
		r.crash()
		fs.ruin(t, path, headerSize, minSegment)
		r.open()
		if st := r.Status()[0]; st.State != "failed" {
			t.Fatalf("the drive is %s, expected failed", st.State)
		}
		r.close()
		fs.set(nil)
		r.open()
	})
}

func TestARemovedFileIsMissingButAnUnmountedDriveIsUnknown(t *testing.T) {
	r := newRig(t, 1, nil)
	spec := specOf(1, 1<<20)
	r.mustPut(spec)
	path := r.cfg.Drives[0].Path
	if err := os.Rename(path, path+".away"); err != nil {
		t.Fatal(err)
	}
	wantKind(t, r.check(&spec), oerr.Unavailable)
	if err := os.Rename(path+".away", path); err != nil {
		t.Fatal(err)
	}
	r.close() // it was fenced if that took a second
	r.open()
	if err := os.Remove(r.state(&spec, false).Path); err != nil {
		t.Fatal(err)
	}
	r.all()[0].fds.closeAll()
	wantKind(t, r.check(&spec), oerr.ShardMissing)
	if info := r.state(&spec, true); info.State != shard.StateMissing {
		t.Fatalf("state %v, expected missing", info.State)
	}
	r.mustPut(spec) // not Exists: the row alone is nothing
	r.mustCheck(&spec)
}

// hang blocks operations until the test ends.
func hang(t *testing.T, fs *faultFS, ops ...string) (release func()) {
	ch := make(chan struct{})
	fs.set(func(op, path string) error {
		for _, o := range ops {
			if o == op {
				<-ch
			}
		}
		if op == "cached" {
			return errors.New("nothing is cached")
		}
		return nil
	})
	return func() { fs.set(nil); close(ch) }
}

func TestNothingOutlivesItsDeadlineOnAHangingDrive(t *testing.T) {
	r, fs, fences := faultRig(t, func(c *Config) {
		c.Limits = Limits{ReadWorkers: 2, WriteWorkers: 2, MaxWaiting: 1, StuckAfter: time.Millisecond, FenceAfter: time.Hour}
	})
	small, large := specOf(1, 64<<10), specOf(1, 1<<20)
	r.mustPut(small)
	r.mustPut(large)
	release := hang(t, fs, "pread", "fdatasync", "open")
	short := func() context.Context {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Millisecond)
		t.Cleanup(cancel)
		return ctx
	}
	dst := make([]byte, 64<<10)
	busy := 0
	for range 4 {
		_, err := r.Read(short(), shard.ReadRequest{Ref: small.Ref, Length: 64 << 10}, nil, dst)
		switch oerr.KindOf(err) {
		case oerr.Busy:
			busy++
		case oerr.DeadlineExceeded:
		default:
			t.Fatalf("read: %v", err)
		}
	}
	_, err := r.Stat(short(), small.Ref, true)
	wantKind(t, err, oerr.DeadlineExceeded)
	for i := range dst {
		if dst[i] != 0 {
			t.Fatal("a read that was given up wrote into the caller's buffer")
		}
	}
	for _, n := range []uint64{64 << 10, 1 << 20, 1 << 20} {
		_, err := r.put(short(), specOf(1, n), 1<<20)
		wantKind(t, err, oerr.DeadlineExceeded)
	}
	testwait.Until(t, "three operations count as stuck", func() bool {
		if r.Status()[0].Stuck >= 3 {
			return true
		}
		r.Read(short(), shard.ReadRequest{Ref: small.Ref, Length: 64 << 10}, nil, dst) // deadlines may have been over too soon
		r.put(short(), specOf(1, 64<<10), 1<<20)
		return false
	})
	r.all()[0].limits.FenceAfter = time.Millisecond // not before, or a slow disk would be fenced while it works
	testwait.Until(t, "the drive refuses writes", func() bool {
		_, err := r.put(short(), specOf(1, 4096), 1<<20)
		return oerr.Is(err, oerr.DriveFenced)
	})
	release()
	testwait.Until(t, "the stall ends", func() bool { return r.Status()[0].State == "ok" && fences.Load() == 0 })
	for i := range dst {
		if dst[i] != 0 {
			t.Fatal("a read that was given up wrote into the caller's buffer later")
		}
	}
	testwait.Until(t, "every buffer is back", func() bool { return r.pool.InUse() == 0 && r.all()[0].bounce.InUse() == 0 })
}

func TestAWriterThatWasGivenUpReleasesWhatAHangingDriveHasNotTaken(t *testing.T) {
	r, fs, _ := faultRig(t, nil)
	release := hang(t, fs, "pwritev")
	defer release()
	ctx, before := testCtx(t), fs.count("pwritev")
	spec := specOf(1, 8<<20)
	w, err := r.Create(ctx, spec)
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(1 + maxAppends) {
		if err := r.append(ctx, w, &spec, i<<20, content(&spec)[i<<20:(i+1)<<20]); err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "the first piece is being written", func() bool { return fs.count("pwritev") > before })
	}
	w.Abort(nil)
	if held := r.pool.InUse(); held != 1<<20 {
		t.Fatalf("%d bytes are held, expected the %d that are being written", held, 1<<20)
	}
}

// Who asked for a delete may have gone, and it is carried out all the same.
func TestAShardThatIsBeingDeletedIsNotSaidToBeThere(t *testing.T) {
	r, fs, _ := faultRig(t, nil)
	spec := specOf(1, 64<<10)
	r.mustPut(spec)
	release := sync.OnceFunc(hang(t, fs, "pwritev"))
	defer release()
	ctx, cancel := context.WithCancel(testCtx(t))
	deleted := make(chan error, 1)
	go func() { deleted <- r.Delete(ctx, []shard.Ref{spec.Ref})[0] }()
	testwait.Until(t, "the delete is under way", func() bool { return r.all()[0].claims.len() > 0 })
	cancel()
	if err := <-deleted; !oerr.Is(err, oerr.Canceled) {
		t.Errorf("the delete: %v", err)
	}
	if info, err := r.Stat(testCtx(t), spec.Ref, false); err != nil || info.State != shard.StateWriting {
		t.Errorf("its state is %s, %v, expected %s", info.State, err, shard.StateWriting)
	}
	release()
	testwait.Until(t, "it is gone", func() bool {
		info, err := r.Stat(testCtx(t), spec.Ref, false)
		return err == nil && info.State == shard.StateMissing
	})
}

// An index is made anew when it cannot be read at Open: that is no reason to end writing.
func TestADriveWhoseIndexIsDamagedIsNotFenced(t *testing.T) {
	r, _, _ := faultRig(t, nil)
	spec := specOf(1, 64<<10)
	r.mustPut(spec)
	if err := r.all()[0].index.flush(); err != nil {
		t.Fatal(err)
	}
	r.crash()
	tables, err := filepath.Glob(filepath.Join(r.cfg.Drives[0].Path, "index", "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatalf("the index has %d tables: %v", len(tables), err)
	}
	for _, path := range tables {
		flip(t, path, 20)
	}
	r.open()
	if st := r.Status()[0]; st.State != "ok" {
		t.Fatalf("the drive is %s: %s", st.State, st.Cause)
	}
	r.mustCheck(&spec)
	r.mustPut(specOf(1, 64<<10))
}

func TestQueuesRefuseInsteadOfGrowing(t *testing.T) {
	r, fs, _ := faultRig(t, func(c *Config) { c.Limits = Limits{MaxQueue: 4, MaxWriters: 12} })
	r.mustPut(specOf(1, 4096)) // makes the segment
	release := hang(t, fs, "fdatasync")
	ctx := testCtx(t)
	results := make(chan error, 32)
	for range 32 {
		go func() {
			_, err := r.put(ctx, specOf(1, 4096), 4096)
			results <- err
		}()
	}
	busy := 0
	for busy < 20 {
		err := <-results
		wantKind(t, err, oerr.Busy)
		busy++
	}
	release()
	for range 32 - busy {
		if err := <-results; err != nil && !oerr.Is(err, oerr.Busy) {
			t.Fatal(err)
		}
	}
}

func TestAFailedDriveLeavesTheOthersAlone(t *testing.T) {
	fs := newFaultFS()
	r := newRig(t, 2, func(c *Config) { c.FS = fs })
	a, b := specOf(1, 64<<10), specOf(2, 64<<10)
	r.mustPut(a)
	r.mustPut(b)
	r.crash()
	fs.set(func(op, path string) error {
		if op == "readdir" && filepath.Dir(filepath.Dir(path)) == r.cfg.Drives[0].Path {
			return syscall.EIO
		}
		return nil
	})
	r.open()
	r.mustCheck(&b)
	wantKind(t, r.check(&a), oerr.Unavailable)
	_, err := r.put(testCtx(t), specOf(1, 4096), 4096)
	wantKind(t, err, oerr.Unavailable)
	if st := r.Status(); st[0].State != "failed" || st[1].State != "ok" {
		t.Fatalf("status %+v", st)
	}
	r.close()
	fs.set(nil)
	r.open()
	r.mustCheck(&a)
}

func TestADriveOfSomebodyElseIsRefusedByName(t *testing.T) {
	r := newRig(t, 1, nil)
	_, err := Open(r.cfg)
	wantKind(t, err, oerr.InvalidArgument) // in use
	r.close()
	r.Store = nil
	for _, change := range []func(*Config){
		func(c *Config) { c.Cluster = ident.New() },
		func(c *Config) { c.Drives[0].UUID = ident.New() },
		func(c *Config) { c.Drives[0].Incarnation++ },
		func(c *Config) { c.Drives[0].Path = t.TempDir() },
	} {
		cfg := r.cfg
		cfg.Drives = append([]DriveConfig(nil), r.cfg.Drives...)
		change(&cfg)
		_, err := Open(cfg)
		wantKind(t, err, oerr.InvalidArgument)
	}
}

func TestOnlyAFenceThatWasToldCanBeLifted(t *testing.T) {
	r, fs, fences := faultRig(t, nil)
	kept := specOf(1, 64<<10)
	r.mustPut(kept)
	if err := r.Fence(1, errors.New("the cluster says so")); err != nil {
		t.Fatal(err)
	}
	_, err := r.put(testCtx(t), specOf(1, 64<<10), 1<<20)
	wantKind(t, err, oerr.DriveFenced)
	if err := r.Unfence(1); err != nil {
		t.Fatalf("a fence that was told: %v", err)
	}
	r.mustCheck(&kept)
	r.mustPut(specOf(1, 64<<10))

	r.close() // opened as the cluster has it
	r.cfg.Drives[0].Fenced = true
	r.open()
	_, err = r.put(testCtx(t), specOf(1, 64<<10), 1<<20)
	wantKind(t, err, oerr.DriveFenced)
	if err := r.Unfence(1); err != nil {
		t.Fatalf("a fence at open: %v", err)
	}
	r.mustPut(specOf(1, 64<<10))

	if err := r.Fence(1, errors.New("told first")); err != nil { // a failure that comes after is not hidden by it
		t.Fatal(err)
	}
	r.byID(1).fence(errors.New("seen later"))
	wantKind(t, r.Unfence(1), oerr.DriveFenced)
	r.close()
	r.cfg.Drives[0].Fenced = false
	r.open()
	fs.set(failOn("fdatasync", "segments", syscall.EIO))
	_, err = r.put(testCtx(t), specOf(1, 64<<10), 1<<20)
	wantKind(t, err, oerr.DriveFenced)
	fs.set(nil)
	wantKind(t, r.Unfence(1), oerr.DriveFenced)
	_, err = r.put(testCtx(t), specOf(1, 64<<10), 1<<20)
	wantKind(t, err, oerr.DriveFenced)
	testwait.Until(t, "OnFence was called once for each fence", func() bool { return fences.Load() == 3 })
}
