package store

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"objstore/internal/oerr"
	"objstore/shard"
)

func (s *Store) newDrive(dc DriveConfig) *drive {
	cfg := &s.cfg
	l := cfg.Limits.withDefaults()
	l.IndexCacheBytes = orDefault(dc.IndexCacheBytes, l.IndexCacheBytes)
	d := &drive{cfg: dc, closing: make(chan struct{}), closed: make(chan struct{}), abandoned: make(chan struct{}), limits: l,
		owner: owner{Cluster: cfg.Cluster, UUID: dc.UUID, Drive: dc.ID, Incarnation: dc.Incarnation}}
	d.fs = revocableFS{cfg.FS, d.abandoned}
	d.bufferedReads = cfg.BufferedReads
	d.claims = newClaims(l.MaxWriters, l.MaxPaused)
	d.fds = newFDCache(l.OpenFiles, maxCachedCRCs)
	d.reads = newIOPool(l.ReadWorkers, l.MaxWaiting)
	d.writes = newIOPool(l.WriteWorkers, l.MaxWriters+l.MaxPaused)
	d.lookups = newIOPool(maxLookups, l.MaxWaiting)
	d.reads.abandoned, d.lookups.abandoned = d.abandoned, d.abandoned
	d.bounce, d.copies = shard.NewPool(l.BounceBytes), shard.NewPool(copyBytes)
	d.space.fs, d.space.path, d.space.reserve = cfg.FS, dc.Path, dc.Reserve
	d.commit, d.filer, d.rec = newCommitter(d), newFiler(d), newReclaimer(d)
	if cfg.OnFence != nil {
		d.onFence = func(cause error) { s.notify(d, cause) }
	}
	return d
}

// open returns an error only for what an operator has to put right; a drive that cannot be read is left failed.
func (d *drive) open() error {
	err := d.load()
	if err == nil {
		d.start()
		return nil
	}
	if d.index != nil {
		d.index.close() // it failed already: the first error is the one to report
		d.index = nil
	}
	if d.log.active != nil {
		d.log.active.Close()
		d.log.active = nil
	}
	d.headers.release()
	err = d.openError(err)
	d.failed.Store(&err)
	if oerr.Is(err, oerr.InvalidArgument) || isNewer(err) {
		return err
	}
	d.fence(err)
	return nil
}

// openError names the drive in an error of load.
func (d *drive) openError(err error) error {
	if isNoSpace(err) { // full, not broken
		err = oerr.E("store.open", oerr.InvalidArgument, fmt.Errorf("make room: %w", err))
	}
	return fmt.Errorf("drive %d at %s: %w", d.cfg.ID, d.cfg.Path, err)
}

// start starts the goroutines of a loaded drive.
func (d *drive) start() {
	if d.cfg.Fenced {
		d.fenceQuietly(told{errors.New("the cluster has this drive as fenced")})
	}
	d.started = true
	d.wg.Add(3)
	go d.commit.run()
	go d.filer.run()
	go d.rec.run()
	d.rec.signal()
}

// step records that load makes progress. It fails when the drive is being closed, which ends a long recovery.
func (d *drive) step() error {
	d.steps.Add(1)
	return d.stopped("store.open")
}

func (d *drive) fenceQuietly(cause error) { d.fenced.CompareAndSwap(nil, &cause) }

// load opens the superblock and the index, and recovers. After an error the caller closes what was opened.
func (d *drive) load() error {
	var err error
	if d.super, err = readSuper(d.fs, d.cfg.Path); err != nil {
		if isNotExist(err) {
			return oerr.E("store.open", oerr.InvalidArgument, fmt.Errorf("the folder is not formatted for shards: %w", err))
		}
		return err
	}
	if err := checkOwner("store.open", d.cfg.Path, d.super.owner, d.owner); err != nil {
		return err
	}
	if d.root, err = d.place(filepath.Join(d.cfg.Path, superName)); err != nil {
		return err
	}
	if err := d.probeDirect(); err != nil {
		return err
	}
	if err := d.makeRoom(); err != nil {
		return err
	}
	if err := d.step(); err != nil {
		return err
	}
	use, err := d.fs.Statfs(d.cfg.Path)
	if err != nil {
		return err
	}
	d.limits.CheckpointBytes = orDefault(d.limits.CheckpointBytes, checkpointBytes(use.Total))
	var fresh bool
	if d.index, fresh, err = openIndex(d.cfg.Path, d.owner, d.limits.IndexCacheBytes, d.abandoned, d.fence); err != nil {
		return err
	}
	if err := d.recover(fresh); err != nil {
		return err
	}
	return d.remakeBallast()
}

// makeRoom sees to it that the index can be opened: Pebble writes a table then, and on a full drive tries that for ever. The
// ballast is there for this; the metadata store, which is opened later, needs it as well.
func (d *drive) makeRoom() error {
	const need = 2 * indexTableBytes
	for _, given := range []bool{false, true} {
		use, err := d.fs.Statfs(d.cfg.Path)
		if err != nil || use.Free >= need {
			return err
		}
		if given {
			return fmt.Errorf("%d bytes are usable, at least %d bytes and %d inodes are needed to open it: %w", use.Free, need, minFreeInodes, syscall.ENOSPC)
		}
		if err := d.fs.Remove(ballastPath(d.cfg.Path)); err != nil && !isNotExist(err) {
			return err
		}
	}
	return nil
}

// remakeBallast allocates a ballast that was released, when that leaves the reserve whole.
func (d *drive) remakeBallast() error {
	f, err := d.fs.Open(ballastPath(d.cfg.Path), 0)
	if err == nil {
		return f.Close()
	}
	if !isNotExist(err) || d.space.check(d.super.Ballast) != nil {
		return nil
	}
	if err := makeBallast(d.fs, d.cfg.Path, d.super.Ballast); err != nil && !isNoSpace(err) && !isUnsupported(err) {
		return err
	}
	d.space.refresh()
	return nil
}
