package drives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"syscall"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
	"objstore/shard/store"
)

const (
	busyInterval   = 500 * time.Millisecond // while a drive has unfinished work
	idleInterval   = time.Minute
	reopenInterval = 5 * time.Second // for a folder or store that is closed for a fixable reason
)

// drive is one data folder. Only its goroutine uses the fields from state on; others read snapshot.
type drive struct {
	m         *Manager
	dir       string
	ctx       context.Context
	cancel    context.CancelFunc
	wake      chan struct{}
	requests  chan func()
	files     chan struct{} // holds a token while a state file is written
	tried     chan struct{} // closed after the first attempt to open
	done      chan struct{} // closed when the goroutine has closed the drive
	published atomic.Pointer[state]
	format    atomic.Uint32 // of the identity file
	unshared  atomic.Bool   // the folder had no space for a shared state file

	doubt       atomic.Pointer[string] // the reason for an inventory that is not recorded yet
	inventories atomic.Uint64          // counts the recorded requests for one

	state
	metaFailure *atomic.Pointer[error] // set by the open host; each host gets a new one
	closedAt    time.Time              // the last failure, or failed attempt to open
	logged      string                 // the last fault in the log
	mapFenced   bool                   // the shard store copies a fence from the cluster map
	inventoried bool                   // a whole inventory was requested or done since the drive was opened
	erasures    []time.Time            // of the metadata store, within erasureWindow
	closeErr    error
}

func newDrive(m *Manager, e folder.Entry) *drive {
	d := &drive{m: m, dir: e.Dir, wake: make(chan struct{}, 1), requests: make(chan func()), files: make(chan struct{}, 1),
		tried: make(chan struct{}), done: make(chan struct{}), state: state{Entry: e, opening: true}}
	d.ctx, d.cancel = context.WithCancel(m.ctx)
	d.format.Store(e.Format)
	d.publish()
	return d
}

func (d *drive) snapshot() *state { return d.published.Load() }

func (d *drive) publish() {
	s := d.state
	d.published.Store(&s)
}

func (d *drive) start() { d.m.wg.Go(d.run) }

func (d *drive) run() {
	defer close(d.done)
	defer func() { d.closeErr = d.close(nil) }()
	d.open()
	close(d.tried)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-d.ctx.Done():
			d.noticeFailures() // the next start must know of them
			return
		case request := <-d.requests:
			request()
		case <-d.wake:
		case <-timer.C:
		}
		timer.Reset(d.step())
	}
}

// do runs f on the drive's goroutine and returns its result.
func (d *drive) do(ctx context.Context, f func() error) error {
	const op = "drives.request"
	result := make(chan error, 1)
	select {
	case d.requests <- func() {
		err := f()
		d.publish()
		result <- err
	}:
	case <-d.done:
		return oerr.Errorf(op, oerr.Unavailable, "data folder %s is no longer in use", d.dir)
	case <-ctx.Done():
		return oerr.Errorf(op, oerr.Unavailable, "data folder %s is not responding: %w", d.dir, ctx.Err())
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return oerr.Errorf(op, oerr.Unavailable, "data folder %s is not responding: %w", d.dir, ctx.Err())
	}
}

// step does what the drive needs now, and returns how long the next step can wait.
func (d *drive) step() time.Duration {
	d.noticeFailures()
	d.watchMount()
	if d.unavailable() != nil && time.Since(d.closedAt) >= reopenInterval && !d.Probing() {
		if timedOut(d.unavailable()) {
			d.checkAfterStall()
		}
		d.open()
	}
	d.publish()
	d.logFault()
	if d.Lock != nil && d.broken() == nil && d.unshared.Swap(false) {
		d.writeShared()
	}
	pending, err := d.follow()
	d.publish()
	if err != nil && d.ctx.Err() == nil {
		d.m.cfg.Log.Debug("drive maintenance failed; retrying", "folder", d.dir, "error", err)
	}
	switch {
	case pending || err != nil:
		return busyInterval
	case d.broken() != nil:
		return watchInterval
	case d.unavailable() != nil, d.unshared.Load():
		return reopenInterval
	}
	return idleInterval
}

// open opens whatever is closed, unless it is broken.
func (d *drive) open() {
	defer func() {
		d.opening, d.closedAt = false, time.Now()
		d.publish()
		d.logFault()
	}()
	if d.Lock == nil && !d.opening && (d.Err == nil || fixable(d.Err)) {
		d.probe()
	}
	if errors.Is(d.Err, folder.ErrUnformatted) {
		d.finishAdd()
	}
	closed := !d.shardsOpen && !d.metaOpen
	if closed {
		d.mount = folder.MountOf(d.dir)
	}
	if d.Lock == nil {
		d.removed = d.removed || (!d.adding && removedFrom(d.m.cfg.Source.View(), d.m.cfg.Self, d.Folder))
		return
	}
	if closed {
		d.loadFailures()
	}
	if !d.shardsOpen && (d.shardErr == nil || fixable(d.shardErr)) {
		d.openShards()
	}
	// Opening the shard store makes room on a full drive. Without that room, the metadata store cannot open either.
	if !d.metaOpen && (d.shardErr == nil || !fixable(d.shardErr)) && (d.metaErr == nil || fixable(d.metaErr)) {
		d.openMetadata()
	}
}

// probe reads and locks a folder again after the start. It accepts only a current drive of this node that no other folder holds.
func (d *drive) probe() {
	e := folder.Probe(d.dir)
	e.Added, d.adding = d.Added, false
	d.removed = e.ClusterID == d.m.cfg.Cluster && removedFrom(d.m.cfg.Source.View(), d.m.cfg.Self, e.Folder)
	if e.Err == nil {
		if e.Err = d.m.admit(d, e.Folder); e.Err != nil {
			e.Release()
			e.Identity = cluster.Identity{}
		}
	}
	d.Entry = e
	d.format.Store(e.Format)
}

func (m *Manager) admit(d *drive, f folder.Folder) error {
	const op = "drives.admit"
	if f.ClusterID != m.cfg.Cluster || f.Node != m.cfg.Self {
		return f.ForeignError()
	}
	if err := cluster.CheckAgainstView(f.Dir, f.Identity, m.cfg.Source.View()); err != nil && !oerr.Is(err, oerr.Unavailable) {
		return err
	}
	dirs := []string{f.Dir}
	for _, other := range m.all() {
		s := other.snapshot()
		if other == d || s.Lock == nil {
			continue
		}
		if s.Drive == f.Drive {
			return oerr.Errorf(op, oerr.InvalidArgument, "data folder %s is a copy of drive %d, which is in use at %s", f.Dir, f.Drive, s.Dir)
		}
		if s.broken() == nil {
			dirs = append(dirs, s.Dir)
		}
	}
	return cluster.CheckDevices(dirs, m.cfg.AllowSharedDevice)
}

func (d *drive) openShards() {
	cfg := d.StoreConfig(d.m.cfg.Settings)
	if len(d.m.Open()) >= d.m.cfg.Shards.drives { // the other drives have used up the cache until the next start
		cfg.IndexCacheBytes = minIndexCacheBytes
	}
	d.mapFenced = fencedIn(d.m.cfg.Source.View(), d.Folder)
	cfg.Fenced = d.mapFenced || d.failure() != nil
	if d.shardErr = d.m.cfg.Shards.Add(cfg); d.shardErr != nil {
		if errors.Is(d.shardErr, syscall.EIO) {
			d.recordFailure(message(d.shardErr), false)
		}
		return
	}
	d.shardsOpen = true
	var note folder.Refill
	err := folder.ReadState(d.dir, folder.RefillFile, &note)
	d.refilling, d.precaution = !errors.Is(err, fs.ErrNotExist), err == nil && note.Precaution
	d.verifying = note.Verify
	if damage := d.m.cfg.Shards.Damage(d.Drive); damage != "" {
		d.doubt.Store(&damage)
	}
	d.writeShared()
}

func (d *drive) openMetadata() {
	if d.untrusted() {
		d.metaErr = nil
		if err := d.m.cfg.Metadata.ReadMap(d.Folder); err != nil {
			d.m.cfg.Log.Warn("could not read the cluster map from a failed drive", "drive", d.Drive, "error", err)
		}
		return
	}
	failure := new(atomic.Pointer[error])
	err := d.m.cfg.Metadata.OpenDrive(d.Folder, d.damage != nil, func(err error) {
		failure.Store(&err)
		retry.Signal(d.wake)
	})
	if err != nil {
		d.failMetadata(err)
		if errors.Is(err, syscall.EIO) {
			d.recordFailure(message(err), !failedRead(err))
		}
		return
	}
	d.metaOpen = true
	d.metaErr = nil
	d.metaFailure = failure
	d.m.cfg.OnOpen()
}

func (d *drive) failMetadata(cause error) {
	d.metaErr, d.closedAt = fmt.Errorf("metadata of drive %d at %s: %w", d.Drive, d.dir, cause), time.Now()
	if oerr.IsCorrupt(cause) && d.damage == nil {
		d.damage = d.metaErr
		d.m.cfg.Event("metadata_store_damaged")
	}
}

// noticeFailures closes the stores that have failed.
func (d *drive) noticeFailures() {
	if d.shardsOpen {
		if d.shardErr = d.m.cfg.Shards.Liftable(d.Drive); failedWrite(d.shardErr) {
			d.recordFailure(message(d.shardErr), false)
		}
	}
	d.noticeMetadataFailure()
	if d.shardsOpen && d.shardErr != nil { // the operator may have unmounted it since it failed
		d.shardErr = cmp.Or(d.m.cfg.Shards.Vanished(d.Drive), d.shardErr)
	}
	if cause := d.shardErr; errors.Is(cause, store.ErrVanished) { // writes may still succeed, but nobody will find them
		_ = d.close(cause) // the folder is gone, so there is nothing to save
		d.Err = oerr.Errorf("drives.watch", oerr.Unavailable, "%s", oerr.StripOps(oerr.Message(cause)))
	}
	d.closeFullShards()
}

func (d *drive) noticeMetadataFailure() {
	if d.untrusted() { // the record may have been in a folder that opened after this one
		_ = d.closeMetadata(errors.New(d.failure().Cause)) // the store will be erased
	}
	if !d.metaOpen || d.metaFailure.Load() == nil {
		return
	}
	cause := *d.metaFailure.Load()
	_ = d.closeMetadata(cause) // cause is the error to report
	d.failMetadata(cause)
	if failedWrite(cause) {
		d.recordFailure(message(cause), !failedRead(cause))
	}
}

func (d *drive) closeMetadata(cause error) error {
	if !d.metaOpen {
		return nil
	}
	d.metaOpen = false
	return d.m.cfg.Metadata.CloseDrive(d.Drive, cause)
}

// close closes both stores, drops the lock and forgets the drive's faults. With a cause, the metadata store is not flushed.
func (d *drive) close(cause error) error {
	err := d.closeMetadata(cause)
	if d.shardsOpen {
		err = errors.Join(err, d.m.cfg.Shards.Remove(d.Drive))
	}
	d.Release()
	d.state = state{Entry: d.Entry, mount: d.mount, returned: d.returned}
	d.inventoried = false
	d.publish()
	return err
}

// reopen closes the drive and reads it again, as a restart of the node would.
func (d *drive) reopen() {
	_ = d.close(d.metaErr) // what counts is whether the drive opens
	d.Err = nil
	d.open()
}

// logFault logs each change of the drive's condition once.
func (d *drive) logFault() {
	text := ""
	if err := d.fault(); err != nil {
		text = oerr.StripOps(oerr.Message(err))
	}
	if f := d.failure(); f != nil && text == "" {
		text = f.Cause
	}
	if d.removed {
		text = "removed"
	}
	if text == d.logged {
		return
	}
	d.logged = text
	log := d.m.cfg.Log.With("folder", d.dir, "drive", d.Drive)
	switch {
	case text == "":
		log.Info("the drive is in use again")
	case d.removed:
		log.Info("the folder's drive was removed from the cluster; take the folder off the command line")
	case d.adding && d.broken() == nil:
		log.Warn("a drive is not completely added; if this lasts, repeat objstore admin drive add", "cause", text)
	case d.broken() != nil, d.fault() == nil:
		d.m.cfg.Event("drive_fenced")
		log.Error("a drive has failed and is fenced; the node continues without it. Remount or replace it (objstore admin info has the steps)", "cause", text)
	case d.obsolete():
		log.Warn("ignoring the folder of a replaced drive; remove it from the command line", "cause", text)
	case d.unavailable() != nil:
		log.Error("a drive cannot be used; the node continues without it and keeps trying to open it", "cause", text)
	default:
		log.Error("a drive's metadata is corrupt and will be recreated from the other replicas", "cause", text)
	}
}
