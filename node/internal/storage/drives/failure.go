package drives

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"syscall"

	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
	"objstore/shard/store"
)

// After a failed sync, the kernel may show pages as written that it has dropped, until the file
// system is unmounted. The node therefore records each failed write as a folder.Failure. While that is
// open, the drive takes no shards, and a metadata store that failed stays closed. remount.go ends it.

// failedWrite reports whether the error of a running store may have left such pages.
func failedWrite(err error) bool {
	return err != nil && !fixable(err) && !oerr.IsCorrupt(err) &&
		!errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, store.ErrVanished)
}

// failedRead reports whether a store stopped because of a read. Its replicas have then lost nothing.
func failedRead(err error) bool {
	var path *fs.PathError
	return errors.As(err, &path) && path.Op == "read"
}

// failure returns the open failure of a drive, or nil.
func (m *Manager) failure(f folder.Folder, returned uint64) *folder.Failure {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.failures.Open(f, returned)
}

func (d *drive) failure() *folder.Failure { return d.m.failure(d.Folder, d.returned) }

// untrusted reports whether the drive's replicas must not run.
func (d *drive) untrusted() bool {
	f := d.failure()
	return f != nil && f.Metadata
}

// addFailures merges records into those in memory.
func (m *Manager) addFailures(more folder.Failures) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, f := range more {
		if m.mu.failures.Add(id, f) {
			m.shareFailuresLocked()
		}
	}
}

func (m *Manager) shareFailuresLocked() {
	m.mu.shared[folder.FailuresFile], m.mu.shared[folder.FencedFile] = maps.Clone(m.mu.failures), m.mu.failures.Fenced()
}

// saveFailures also works while the node is stopping.
func (m *Manager) saveFailures() {
	ctx := context.WithoutCancel(m.ctx)
	if err := errors.Join(m.save(ctx, folder.FailuresFile), m.save(ctx, folder.FencedFile)); err != nil {
		m.cfg.Log.Error("could not save the list of failed drives in every data folder", "error", err)
	}
}

// recordFailure records a failed write on the present mount, unless that is known already.
func (d *drive) recordFailure(cause string, metadata bool) {
	f := folder.Failure{Incarnation: d.Incarnation, Number: folder.NextNumber(d.returned), Mount: d.mount.ID, Metadata: metadata, Cause: cause}
	if old := d.failure(); old != nil {
		f.Number, f.Metadata = folder.NextNumber(old.Number), metadata || old.Metadata
		if f.Mount == old.Mount && f.Metadata == old.Metadata {
			return
		}
	}
	d.m.addFailures(folder.Failures{d.Drive: f})
	d.publish() // Share skips a broken folder, whose path may be a bare mount point by now
	d.m.saveFailures()
	_ = d.writeFile(context.WithoutCancel(d.ctx), func() error { // it may well fail, but the node may have no other folder
		if !folder.Has(d.dir, cluster.IdentityFile) {
			return nil
		}
		write := func(name string) error { return folder.WriteState(d.dir, name, d.m.shared()[name]) }
		return errors.Join(write(folder.FailuresFile), write(folder.FencedFile))
	})
}

// loadFailures reads the records in a folder that is about to be opened.
func (d *drive) loadFailures() {
	d.returned = d.Returned()
	d.m.addFailures(folder.ReadFailures(d.Folder))
	if f := d.failure(); f != nil && f.Mount == "" { // an older release recorded it, so it may be this mount
		d.recordFailure(f.Cause, f.Metadata)
	}
	d.forgetClosedFailure()
}

// forgetClosedFailure drops the record of a failure from which the drive has returned.
func (d *drive) forgetClosedFailure() {
	m := d.m
	if d.failure() != nil || m.failure(d.Folder, 0) == nil {
		return
	}
	m.mu.Lock()
	delete(m.mu.failures, d.Drive)
	m.shareFailuresLocked()
	m.mu.Unlock()
	m.saveFailures()
}
