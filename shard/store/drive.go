package store

import (
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
	"objstore/shard"
)

// drive is one data folder. Drives share nothing, so that one which hangs or dies takes no other along.
type drive struct {
	cfg    DriveConfig
	owner  owner
	fs     FS
	limits Limits
	super  superblock
	root   placed // the superblock: it is there as long as the folder is
	direct bool   // O_DIRECT is used here

	bufferedReads bool // Config.BufferedReads

	index   *index
	claims  *claims
	gate    gate
	fds     *fdCache
	reads   *ioPool
	writes  *ioPool
	lookups *ioPool     // in the index, off the caller's goroutine
	bounce  *shard.Pool // device reads
	copies  *shard.Pool // appends that cannot be written from where they are
	headers headerPool
	space   space
	log     segmentLog
	commit  *committer
	filer   *filer
	rec     *reclaimer
	met     meters

	damage string // It says why opening may have dropped acknowledged shards, and is constant afterwards.

	minEpoch  atomic.Uint64
	minDelete atomic.Uint64 // map epoch below which deletes are refused
	level     atomic.Uint32 // of the cluster's formats
	fenced    atomic.Pointer[error]
	failed    atomic.Pointer[error] // could not be opened: nothing here can be read or said to be absent
	onFence   func(cause error)
	wg        sync.WaitGroup // committer, filer, reclaimer
	jobs      atomic.Int64   // other goroutines: device reads, file writers, the load of Add
	unflushed atomic.Int64   // bytes stored since the last checkpoint
	calls     atomic.Int64   // calls of Store's methods in flight
	steps     atomic.Int64   // progress of load

	started     bool // recovery is complete and the goroutines run
	reason      atomic.Pointer[stopReason]
	closing     chan struct{} // closed by stop
	closed      chan struct{} // closed when shutdown has returned closeErr
	closeErr    error
	abandoned   chan struct{} // closed by abandon
	abandonOnce sync.Once
}

// told is the cause of a fence that somebody else decided. It can be lifted; what this process saw fail cannot.
type told struct{ error }

func (t told) Unwrap() error { return t.error }

func isTold(cause error) bool { return errors.As(cause, new(told)) }

// fence ends writing for good. The first cause stays, unless it was told and this one was seen.
func (d *drive) fence(cause error) {
	var was *error
	for !d.fenced.CompareAndSwap(was, &cause) { // a concurrent Fence or Unfence must not hide a failure
		if was = d.fenced.Load(); was != nil && (!isTold(*was) || isTold(cause)) {
			return
		}
	}
	if was == nil && d.onFence != nil {
		d.onFence(cause)
	}
}

func (d *drive) fenceCause() error {
	if p := d.fenced.Load(); p != nil {
		return *p
	}
	return nil
}

// admitWrite refuses what must not be begun: on a closed, fenced or hanging drive.
func (d *drive) admitWrite(op string) error {
	if err := d.stopped(op); err != nil {
		return err
	}
	if cause := d.fenceCause(); cause != nil {
		return oerr.Errorf(op, oerr.DriveFenced, "drive %d is fenced: %w", d.cfg.ID, cause)
	}
	if cause := d.stall(); cause != nil { // gateways of every release skip a drive for this kind
		return oerr.Errorf(op, oerr.DriveFenced, "drive %d is stalled: %w", d.cfg.ID, cause)
	}
	if n := d.writes.older(d.limits.StuckAfter); n >= d.limits.WriteWorkers {
		d.met.rejected.Add(1)
		return oerr.Errorf(op, oerr.Busy, "drive %d: all %d writes in flight are stuck", d.cfg.ID, n)
	}
	return nil
}

// stall returns an error while a write has been under way for longer than FenceAfter. A late write
// has lost nothing, so the stall ends with it. If it fails instead, it fences the drive as usual.
func (d *drive) stall() error {
	age := d.oldestWrite()
	if age <= d.limits.FenceAfter {
		return nil
	}
	return oerr.Errorf("store.drive", oerr.Unavailable, "a write has not ended for %s", age.Round(time.Second))
}

// oldestWrite returns for how long the oldest write or sync in flight has been under way; 0 when there is none.
func (d *drive) oldestWrite() time.Duration {
	oldest := max(d.commit.busy.elapsed(), d.filer.busy.elapsed())
	for i := range d.writes.busy {
		oldest = max(oldest, d.writes.busy[i].elapsed())
	}
	return oldest
}

// writeFailed turns a failed write, allocation or open into the caller's error, and fences when the drive is to blame.
func (d *drive) writeFailed(op string, err error) error {
	kind := kindOfIO(err)
	if kind == oerr.DriveFenced {
		d.met.writeErrors.Add(1)
		err = d.explain(err)
		d.fence(err)
	}
	return oerr.E(op, kind, err)
}

// syncFailed fences whatever the reason: after a failed sync nobody knows what is on the drive.
func (d *drive) syncFailed(op string, err error) error {
	d.met.writeErrors.Add(1)
	err = d.explain(err)
	d.fence(err)
	return oerr.E(op, oerr.DriveFenced, err)
}

// stored counts bytes towards the next checkpoint.
func (d *drive) stored(n int64) {
	if d.unflushed.Add(n) >= d.limits.CheckpointBytes {
		d.unflushed.Store(0)
		d.rec.askCheckpoint()
	}
}

func (d *drive) segmentsDir() string { return filepath.Join(d.cfg.Path, "segments") }

// openFlags adds O_DIRECT where it is used.
func (d *drive) openFlags(flags int) int {
	if d.direct {
		flags |= unix.O_DIRECT
	}
	return flags
}

// probeDirect finds out whether aligned O_DIRECT writes work in this folder, unless they are not wanted.
func (d *drive) probeDirect() error {
	path := filepath.Join(d.segmentsDir(), "probe")
	defer d.fs.Remove(path)
	if d.cfg.DirectIO == "off" {
		return nil
	}
	f, err := d.fs.Open(path, syscall.O_CREAT|syscall.O_RDWR|unix.O_DIRECT)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENOTSUP) {
		return d.withoutDirect(err)
	}
	if err != nil {
		return err
	}
	b, err := newAligned(headerSize)
	if err != nil {
		f.Close()
		return err
	}
	_, err = f.Pwritev([][]byte{b}, 0)
	unix.Munmap(b)
	d.direct = err == nil
	if errors.Is(err, syscall.EINVAL) {
		err = d.withoutDirect(err)
	} else if isNoSpace(err) { // decided again at the next open
		err = nil
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

// withoutDirect says whether a drive may be opened on which O_DIRECT failed with err. It is the operator's to put right: a
// fence would have the drive's shards rebuilt elsewhere.
func (d *drive) withoutDirect(err error) error {
	if d.cfg.DirectIO != "on" {
		return nil
	}
	return oerr.Errorf("store.open", oerr.InvalidArgument, "O_DIRECT does not work here, which OBJ_DRIVE_DIRECT_IO=on asks for; auto does without: %w", err)
}
