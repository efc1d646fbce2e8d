package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
	"objstore/shard/internal/splice/splicetest"
)

const mib = shard.SegmentLimit

// levelFor is the format level at which a new shard of 1 MiB gets the given form.
var levelFor = map[uint8]uint32{rowFile: format.MiBRecords - 1, rowRecord: format.MiBRecords}

func (r *rig) setLevel(level uint32) {
	for _, d := range r.cfg.Drives {
		must(r.t, r.SetFormat(d.ID, level))
	}
}

// putWhole writes a shard with one append, as a gateway or a repair does.
func (r *rig) putWhole(spec shard.Spec) {
	r.t.Helper()
	_, err := r.put(testCtx(r.t), spec, int(spec.Length))
	must(r.t, err)
}

// wantOnly checks that drive 1 has nothing but this shard, intact and in this form.
func (r *rig) wantOnly(spec *shard.Spec, kind uint8) {
	r.t.Helper()
	r.mustCheck(spec)
	files, err := filepath.Glob(r.cfg.Drives[0].Path + "/shards/*/*")
	must(r.t, err)
	info, st := r.state(spec, true), r.Status()[0]
	want := row{Kind: kind, Length: spec.Length}
	if info.State != shard.StateOK || st.Shards != 1 || st.Used != want.size() ||
		(info.Offset == 0) != (kind == rowFile) || len(files) != int(kind-rowRecord) {
		r.t.Fatalf("expected kind %d; the shard is %v in %s, the drive counts %d shards of %d bytes and has the files %v",
			kind, info.State, info.Path, st.Shards, st.Used, files)
	}
}

// wantOnlyAfterCrashes is wantOnly now, after a crash, and after the loss of the index.
func (r *rig) wantOnlyAfterCrashes(spec *shard.Spec, kind uint8) {
	r.t.Helper()
	r.wantOnly(spec, kind)
	r.crash()
	r.open()
	r.wantOnly(spec, kind)
	r.loseIndex()
	r.wantOnly(spec, kind)
}

func (r *rig) loseIndex() {
	r.crash()
	must(r.t, os.RemoveAll(r.cfg.Drives[0].Path+"/index"))
	r.open()
}

func (r *rig) awaitHoles() {
	testwait.Until(r.t, "all holes are punched", func() bool {
		holes, err := r.byID(1).index.holes(1)
		return err == nil && len(holes) == 0
	})
}

func TestTheFormOfAShardOfOneMiB(t *testing.T) {
	for name, tc := range map[string]struct {
		level         uint32
		length, piece int
		pause         bool
		want          uint8
	}{
		"level unknown":        {0, mib, mib, false, rowFile},
		"level 5":              {format.MiBRecords - 1, mib, mib, false, rowFile},
		"level 6":              {format.MiBRecords, mib, mib, false, rowRecord},
		"in pieces":            {format.MiBRecords, mib, mib / 2, false, rowFile},
		"paused":               {format.MiBRecords, mib, mib, true, rowFile},
		"longer, as encrypted": {format.MiBRecords, mib + shard.Align, mib, false, rowFile},
		"shorter, at level 5":  {format.MiBRecords - 1, mib - shard.Align, mib, false, rowRecord},
	} {
		t.Run(name, func(t *testing.T) {
			r, spec := newRig(t, 1, nil), specOf(1, uint64(tc.length))
			r.setLevel(tc.level)
			r.pauses = func(*shard.Spec) bool { return tc.pause }
			_, err := r.put(testCtx(t), spec, tc.piece)
			must(t, err)
			d := r.byID(1)
			if d.space.mu.pending != 0 || d.met.copiedBytes.Load() != 0 {
				t.Errorf("%d bytes stay reserved, and %d were copied", d.space.mu.pending, d.met.copiedBytes.Load())
			}
			testwait.Until(t, "the buffers are free", func() bool { return r.pool.InUse() == 0 })
			_, err = r.Create(testCtx(t), spec)
			wantKind(t, err, oerr.Exists)
			testwait.Until(t, "the refused writer has ended", func() bool { return r.state(&spec, false).State != shard.StateWriting })
			r.wantOnlyAfterCrashes(&spec, tc.want)
		})
	}
}

func TestAReplacementKeepsItsFormAtEveryLevel(t *testing.T) {
	for kind, level := range levelFor {
		t.Run(fmt.Sprint("kind ", kind), func(t *testing.T) {
			r, spec := newRig(t, 1, nil), specOf(1, mib)
			r.setLevel(level)
			r.putWhole(spec)
			spec.Repair = true
			for _, level := range levelFor {
				for _, piece := range []int{mib, mib / 4} {
					for _, damaged := range []bool{false, true} {
						if damaged {
							info := r.state(&spec, false)
							flip(t, info.Path, int64(info.Offset)+mib)
							if state := r.state(&spec, true).State; state != shard.StateCorrupt {
								t.Fatalf("the damaged shard is %v", state)
							}
						}
						r.setLevel(level)
						_, err := r.put(testCtx(t), spec, piece)
						must(t, err)
						r.wantOnly(&spec, kind)
					}
				}
			}
			r.wantOnlyAfterCrashes(&spec, kind)
		})
	}
}

func TestARecordSupersedesAFileWithoutARow(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		t.Run(fmt.Sprint("damaged ", damaged), func(t *testing.T) {
			r, spec := newRig(t, 1, nil), specOf(1, mib)
			r.putWhole(spec)
			path := r.state(&spec, false).Path
			must(t, os.Link(path, path+".saved"))
			must(t, r.Delete(testCtx(t), []shard.Ref{spec.Ref})[0])
			must(t, os.Rename(path+".saved", path))
			if damaged {
				flip(t, path, mib)
			}
			r.setLevel(format.MiBRecords)
			r.putWhole(spec)
			r.loseIndex()
			r.wantOnlyAfterCrashes(&spec, rowRecord)
		})
	}
}

func TestAFileSupersedesARecordThatIsLostOrDeleted(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		t.Run(fmt.Sprint("damaged ", damaged), func(t *testing.T) {
			r, spec := newRig(t, 1, nil), specOf(1, mib)
			r.setLevel(format.MiBRecords)
			r.putWhole(spec)
			if damaged {
				info := r.state(&spec, false)
				flip(t, info.Path, int64(info.Offset)+mib)
			} else {
				must(t, r.Delete(testCtx(t), []shard.Ref{spec.Ref})[0])
			}
			r.loseIndex()
			r.putWhole(spec)
			r.wantOnlyAfterCrashes(&spec, rowFile)
		})
	}
}

// queueBehindASync returns once n shards of 1 MiB wait for the committer. finish lets it go on, and
// returns the result of each commit.
func (r *rig) queueBehindASync(ctx context.Context, fs *faultFS, n int) (finish func() []error) {
	r.setLevel(format.MiBRecords)
	r.mustPut(specOf(1, shard.Align)) // makes the segment
	syncing, resume := make(chan struct{}), make(chan struct{})
	block := sync.OnceFunc(func() {
		close(syncing)
		<-resume
	})
	fs.set(func(op, _ string) error {
		if op == "fdatasync" {
			block()
		}
		return nil
	})
	var wg sync.WaitGroup
	wg.Go(func() { r.mustPut(specOf(1, shard.Align)) })
	<-syncing
	errs := make([]error, n)
	for i := range errs {
		spec := specOf(1, mib)
		w, err := r.Create(ctx, spec)
		must(r.t, err)
		must(r.t, r.append(ctx, w, &spec, 0, content(&spec)))
		wg.Go(func() { _, errs[i] = w.Commit(testCtx(r.t)) })
	}
	finish = sync.OnceValue(func() []error {
		close(resume)
		wg.Wait()
		return errs
	})
	r.t.Cleanup(func() { finish() })
	testwait.Until(r.t, "all are queued", func() bool { return r.byID(1).commit.waiting() == n })
	return finish
}

func TestShardsOfOneMiBShareAWriteAndASync(t *testing.T) {
	fs := newFaultFS()
	r := newRig(t, 1, func(c *Config) { c.FS, c.Drives[0].SegmentSize = fs, 32<<20 })
	finish := r.queueBehindASync(testCtx(t), fs, 24)
	writes, syncs := fs.count("pwritev"), fs.count("fdatasync")
	for _, err := range finish() {
		must(t, err)
	}
	if writes, syncs = fs.count("pwritev")-writes, fs.count("fdatasync")-syncs; writes != 1 || syncs != 1 {
		t.Errorf("24 shards took %d writes and %d syncs", writes, syncs)
	}
}

func TestAQueuedRecordOfOneMiBDiesWithItsContext(t *testing.T) {
	r, fs, _ := faultRig(t, nil)
	ctx, cancel := context.WithCancel(testCtx(t))
	finish := r.queueBehindASync(ctx, fs, 1)
	cancel()
	testwait.Until(t, "only the syncing writer is left", func() bool { return r.byID(1).claims.len() == 1 })
	wantKind(t, finish()[0], oerr.Canceled)
}

func TestASplicedRecordOutlivesItsHole(t *testing.T) {
	splicetest.NeedPipes(t, 1)
	r, spec := directRig(t, nil, Limits{}), specOf(1, mib)
	r.setLevel(format.MiBRecords)
	r.putWhole(specOf(1, mib))
	r.putWhole(spec)
	cells, crcs, err := r.Splice(testCtx(t), shard.ReadRequest{Ref: spec.Ref, Offset: mib / 2, Length: mib / 2})
	if cells == nil {
		t.Fatalf("the record was declined: %v", err)
	}
	defer cells.Close()
	must(t, r.Delete(testCtx(t), []shard.Ref{spec.Ref})[0])
	r.awaitHoles()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, l.Close()) }()
	out, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	in, err := l.Accept()
	must(t, err)
	defer func() { must(t, in.Close()) }()
	go func() {
		_ = cells.Send(out.(*net.TCPConn), []byte{0}) // a failure shows as missing bytes
		_ = out.Close()
	}()
	got, err := io.ReadAll(in)
	must(t, err)
	if !bytes.Equal(got, append([]byte{0}, content(&spec)[mib/2:]...)) {
		t.Fatal("the bytes differ")
	}
	must(t, shard.CheckBlocks(spec.Blob, spec.Index, mib/2/shard.BlockSize, got[1:], crcs))
}

// deviceReads returns the read requests that a block device has completed.
func deviceReads(t *testing.T, dev string) int {
	stat, err := os.ReadFile("/sys/block/" + filepath.Base(dev) + "/stat")
	must(t, err)
	n, err := strconv.Atoi(strings.Fields(string(stat))[0])
	must(t, err)
	return n
}

//test:race-soak
func TestAPartOf8MiBTakes12SyncsAndAtMost17DeviceReads(t *testing.T) {
	dev := loopFS(t, "ext4", 256<<20)
	const quiet = "noinit_itable,no_prefetch_block_bitmaps" // no reads in the background
	dir := mount(t, dev, "ext4", quiet, 0)
	r := newRig(t, 12, func(c *Config) {
		for i := range c.Drives {
			c.Drives[i].Path = filepath.Join(dir, strconv.Itoa(i))
			must(t, os.Mkdir(c.Drives[i].Path, 0o700))
		}
	})
	buf, err := r.pool.Get(testCtx(t), mib)
	must(t, err)
	defer buf.Release()
	raw, err := OS().Open(dev, unix.O_RDONLY|unix.O_DIRECT)
	must(t, err)
	splits := -1 - deviceReads(t, dev) // without huge pages, the kernel splits a read of 1 MiB
	_, err = raw.Pread(buf.B, 0)
	must(t, errors.Join(err, raw.Close()))
	splits += deviceReads(t, dev)
	syncs := func() (n int64) {
		for _, m := range r.Metrics() {
			n += m.Syncs
		}
		return n
	}
	for kind, level := range levelFor {
		r.setLevel(level)
		var part []shard.Spec
		synced := syncs()
		for drive := range ident.Drive(12) {
			part = append(part, specOf(drive+1, mib))
			r.putWhole(part[drive])
		}
		synced = syncs() - synced

		r.close()
		testwait.Until(t, "the unmount", func() bool { return unix.Unmount(dir, 0) == nil })
		must(t, unix.Mount(dev, dir, "ext4", 0, quiet))
		r.open()
		reads := deviceReads(t, dev)
		for i := range 8 {
			must(t, r.ReadChecked(testCtx(t), shard.ReadRequest{Ref: part[i].Ref, Length: mib}, buf, buf.B))
		}
		reads = deviceReads(t, dev) - reads - 8*splits
		t.Logf("level %d: %d syncs, %d device reads (each of 1 MiB was split %d times)", level, synced, reads, splits)
		if kind == rowRecord && (synced > 12 || reads > 17) {
			t.Error("expected at most 12 and 17")
		}
	}
}

// allocated returns the bytes that the segments and shard files of drive 1 take.
func (r *rig) allocated() (n int64) {
	for _, pattern := range []string{"/segments/*", "/shards/*/*"} {
		paths, err := filepath.Glob(r.cfg.Drives[0].Path + pattern)
		must(r.t, err)
		for _, path := range paths {
			var st syscall.Stat_t
			if syscall.Stat(path, &st) == nil { // a dead segment may have gone
				n += st.Blocks * 512
			}
		}
	}
	return n
}

// Two jobs write checkpoints at the same time, and keep the last one and the last three. In between,
// small objects and parts are written that stay.
//
//test:race-soak
func TestDeletedCheckpointsGiveTheirSpaceBackWithoutRewriting(t *testing.T) {
	const parts = 3 // of a checkpoint, on this drive
	r := newRig(t, 1, nil)
	r.setLevel(format.MiBRecords)
	var put, deletes int64
	write := func(length uint64) shard.Ref {
		spec := specOf(1, length)
		r.putWhole(spec)
		put += headerSize + int64(length)
		return spec.Ref
	}
	var jobs [2][]shard.Ref
	for range 10 {
		for range parts {
			jobs[0] = append(jobs[0], write(mib))
			jobs[1] = append(jobs[1], write(mib))
			write(16 << 10)
		}
		write(mib)
		for i, keep := range []int{1, 3} {
			old := max(0, len(jobs[i])-keep*parts)
			for _, err := range r.Delete(testCtx(t), jobs[i][:old]) {
				must(t, err)
				deletes++
			}
			jobs[i] = jobs[i][old:]
		}
	}
	d := r.byID(1)
	tombstones := deletes * headerSize // at most
	if written := d.met.writtenBytes.Load(); written > put+tombstones {
		t.Errorf("%d bytes were written for records of %d", written, put)
	}
	headers := int64(d.log.activeNumber()) * headerSize
	limit := r.Status()[0].Used + d.log.room() + tombstones + 2*headers // one block for a segment's extents
	testwait.Await(t, "the space to return", func() error {
		if n := r.allocated(); n > limit {
			return fmt.Errorf("%d bytes are allocated, expected at most %d", n, limit)
		}
		return nil
	})
	for _, info := range r.verifyAll() {
		if info.State != shard.StateOK {
			t.Errorf("a shard that stays is %v: %s", info.State, info.Detail)
		}
	}
}
