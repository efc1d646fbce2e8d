package drives

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
)

// fileTimeout is how long a caller waits for a state file to be written. The write itself continues.
const fileTimeout = 10 * time.Second

// writeFile runs write unless the drive is still busy with an earlier one.
func (d *drive) writeFile(ctx context.Context, write func() error) error {
	ctx, cancel := context.WithTimeout(ctx, fileTimeout)
	defer cancel()
	result := make(chan error, 1)
	select {
	case d.files <- struct{}{}:
		go func() {
			defer func() { <-d.files }()
			result <- write()
		}()
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return oerr.Errorf("drives.write", oerr.Unavailable, "data folder %s is not responding: %w", d.dir, ctx.Err())
	}
}

// each calls f in parallel for every locked folder that is not broken.
func (m *Manager) each(f func(*drive) error) error {
	results := make(chan error)
	started := 0
	for _, d := range m.all() {
		if s := d.snapshot(); s.Lock != nil && s.broken() == nil {
			started++
			go func() { results <- f(d) }()
		}
	}
	var errs []error
	for range started {
		errs = append(errs, <-results)
	}
	return errors.Join(errs...)
}

// Share stores value as a state file in every usable folder, including those that open later. It takes value over.
func (m *Manager) Share(ctx context.Context, name string, value any) error {
	m.setShared(name, value)
	return m.save(ctx, name)
}

// ShareAny is like Share, but succeeds exactly if at least one folder has stored the file.
func (m *Manager) ShareAny(ctx context.Context, name string, value any) error {
	m.setShared(name, value)
	if stored, err := m.store(ctx, name); !stored {
		return errors.Join(fmt.Errorf("no data folder could store %s", name), err)
	}
	return nil
}

func (m *Manager) setShared(name string, value any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.shared[name] = value
}

// save writes the newest value of a shared file. A full folder gets it later, and is an error only if no other has it.
func (m *Manager) save(ctx context.Context, name string) error {
	_, err := m.store(ctx, name)
	return err
}

// store is save, and also reports whether any folder has the file.
func (m *Manager) store(ctx context.Context, name string) (stored bool, err error) {
	var saved atomic.Bool
	var full atomic.Pointer[error]
	err = m.each(func(d *drive) error {
		err := d.writeFile(ctx, func() error { return folder.WriteShared(d.dir, name, m.shared()[name]) })
		if noSpace(err) {
			full.Store(&err)
			d.unshared.Store(true)
			retry.Signal(d.wake)
			return nil
		}
		saved.CompareAndSwap(false, err == nil)
		return err
	})
	if cause := full.Load(); cause != nil && !saved.Load() {
		return false, errors.Join(err, *cause)
	}
	return saved.Load(), err
}

func (m *Manager) shared() map[string]any {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.mu.shared)
}

// writeShared brings the shared files of a newly opened or formerly full folder up to date.
func (d *drive) writeShared() {
	d.publish() // from here on, Share includes this folder
	err := d.writeFile(d.ctx, func() error {
		var errs []error
		for name, value := range d.m.shared() {
			errs = append(errs, folder.WriteShared(d.dir, name, value))
		}
		return errors.Join(errs...)
	})
	if noSpace(err) {
		d.unshared.Store(true)
	} else if err != nil && d.ctx.Err() == nil {
		d.m.cfg.Log.Warn("could not update the state files in a data folder", "folder", d.dir, "error", err)
	}
}

// RaiseFormat durably raises the format level of every usable folder, so that an older binary refuses them.
func (m *Manager) RaiseFormat(level uint32) error {
	for old := m.level.Load(); old < level && !m.level.CompareAndSwap(old, level); {
		old = m.level.Load()
	}
	return m.each(func(d *drive) error { return d.raiseFormat(m.ctx, level) })
}

// Format returns the highest format level of the node's folders.
func (m *Manager) Format() uint32 {
	var level uint32
	for _, d := range m.all() {
		level = max(level, d.format.Load())
	}
	return level
}

func (d *drive) raiseFormat(ctx context.Context, level uint32) error {
	if d.format.Load() >= level {
		return nil
	}
	return d.writeFile(ctx, func() error {
		state, id, err := folder.Check(d.dir)
		if err == nil && (state != cluster.FolderOurs || id.DriveUUID != d.snapshot().DriveUUID) {
			err = fmt.Errorf("data folder %s no longer holds its drive", d.dir)
		}
		if err != nil {
			return err
		}
		id.Format = max(id.Format, level)
		if err := cluster.WriteIdentity(d.dir, id); err != nil {
			return err
		}
		d.format.Store(id.Format)
		return nil
	})
}

// saveReplacement adds a folder to those that the next start opens although the command line does not name them. With a nil r,
// it removes the folder.
func (m *Manager) saveReplacement(ctx context.Context, dir string, r *folder.Replacement) error {
	m.mu.Lock()
	list, _ := m.mu.shared[folder.ReplacementsFile].([]folder.Replacement)
	list = slices.DeleteFunc(slices.Clone(list), func(old folder.Replacement) bool { return old.Path == dir })
	if r != nil {
		list = append(list, *r)
	}
	m.mu.shared[folder.ReplacementsFile] = list
	m.mu.Unlock()
	return m.save(ctx, folder.ReplacementsFile)
}

// rememberFolder records a folder that the command line does not name. One copy of the record is enough.
func (m *Manager) rememberFolder(ctx context.Context, r folder.Replacement) {
	if err := m.saveReplacement(ctx, r.Path, &r); err != nil {
		m.cfg.Log.Warn("could not record the new folder in every data folder", "error", err)
	}
}

func (m *Manager) copyRootCredential(to string, key *pki.NodeKey) {
	var dirs []string
	for _, f := range m.Open() {
		dirs = append(dirs, f.Dir)
	}
	folder.CopyRootCredential(dirs, []string{to}, key)
}
