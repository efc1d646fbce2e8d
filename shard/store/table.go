package store

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// table is the set of drives that serve. It is immutable: Add and Remove publish a copy, so requests take no lock.
type table struct {
	byID  map[ident.Drive]*drive
	order []*drive
}

func newTable(drives []*drive) *table {
	t := &table{byID: make(map[ident.Drive]*drive, len(drives)), order: drives}
	for _, d := range drives {
		t.byID[d.cfg.ID] = d
	}
	return t
}

// all returns the drives that serve, in the order in which they were configured or added. The slice is read-only.
func (s *Store) all() []*drive { return s.table.Load().order }

// byID returns a drive that serves, or nil.
func (s *Store) byID(id ident.Drive) *drive { return s.table.Load().byID[id] }

// Add opens and recovers one formatted drive while the others serve. Calls for different drives run in parallel. The ID
// and the path must not be in use.
//
// If the drive cannot be opened, Add returns the cause, does not call OnFence, and keeps nothing open. Recovery may take
// long, but Add fails with Unavailable once it has made no progress for Limits.FenceAfter. The drive's files are then
// closed when the device answers. That error wraps os.ErrDeadlineExceeded, and is repeated until then. If the answer is an
// I/O error, the next Add returns it.
func (s *Store) Add(dc DriveConfig) error {
	const op = "store.add"
	if err := dc.validate(); err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	d := s.newDrive(dc)
	if err := s.reserve(op, d); err != nil {
		return err
	}
	defer s.unreserve(d)
	if err := s.lateLoad(d); err != nil {
		d.stop(oerr.Unavailable, "could not be opened")
		return oerr.Wrap(op, d.openError(err))
	}
	opened := make(chan error, 1)
	d.jobs.Add(1) // shutdown waits for it
	go func() {
		defer d.jobs.Add(-1)
		opened <- d.load()
	}()
	stalled, err := d.awaitLoad(opened)
	if err == nil {
		if err = s.publish(d); err == nil {
			return nil
		}
	}
	d.fenceQuietly(err) // no clean mark
	d.stop(oerr.Unavailable, "could not be opened")
	if stalled {
		d.abandon()
		s.late.Store(d.owner, opened)
	} else {
		_ = d.wait() // err is the cause to report
	}
	return oerr.Wrap(op, d.openError(err))
}

// lateLoad returns an error if an earlier load of the drive still hangs, or has ended with an I/O
// error. The kernel reports a failed sync only once, so another load would not see it.
func (s *Store) lateLoad(d *drive) error {
	late, ok := s.late.Load(d.owner)
	if !ok {
		return nil
	}
	select {
	case err := <-late.(chan error):
		s.late.Delete(d.owner)
		if isUnreadable(err) {
			return err
		}
		return nil
	default:
		return oerr.Errorf("store.open", oerr.Unavailable, "the device has still not answered: %w", os.ErrDeadlineExceeded)
	}
}

// awaitLoad returns the result of load, or gives up when load stops making progress.
func (d *drive) awaitLoad(opened <-chan error) (stalled bool, err error) {
	tick := time.NewTicker(d.limits.FenceAfter)
	defer tick.Stop()
	for seen := int64(0); ; {
		select {
		case err := <-opened:
			return false, err
		case <-tick.C:
		}
		steps := d.steps.Load()
		if steps == seen {
			return true, oerr.Errorf("store.open", oerr.Unavailable, "the device has not answered for %s: %w", d.limits.FenceAfter, os.ErrDeadlineExceeded)
		}
		seen = steps
	}
}

// reserve claims d's ID and path.
func (s *Store) reserve(op string, d *drive) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed.Load() {
		return oerr.Errorf(op, oerr.Closed, "store is closed")
	}
	for o := range s.mu.reserved {
		if o.cfg.ID == d.cfg.ID || filepath.Clean(o.cfg.Path) == filepath.Clean(d.cfg.Path) {
			return oerr.Errorf(op, oerr.InvalidArgument, "cannot add drive %d at %s: drive %d at %s is in use", d.cfg.ID, d.cfg.Path, o.cfg.ID, o.cfg.Path)
		}
	}
	s.mu.reserved[d] = true
	return nil
}

// unreserve frees d's ID and path, unless d serves.
func (s *Store) unreserve(d *drive) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID(d.cfg.ID) != d {
		delete(s.mu.reserved, d)
	}
}

// publish makes a loaded drive serve. A failure is either returned here or reported by notify, which takes the same lock.
func (s *Store) publish(d *drive) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := d.stopped("store.open"); err != nil {
		return err
	}
	if cause := d.fenceCause(); cause != nil {
		return cause
	}
	d.start()
	s.table.Store(newTable(append(slices.Clone(s.all()), d)))
	return nil
}

// notify calls OnFence on a new goroutine, if d serves.
func (s *Store) notify(d *drive, cause error) {
	s.notices.Add(1)
	go func() {
		defer s.notices.Add(-1)
		s.mu.Lock()
		serves := s.byID(d.cfg.ID) == d
		s.mu.Unlock()
		if serves {
			s.cfg.OnFence(d.cfg.ID, cause)
		}
	}()
}

// Remove closes one drive while the others serve. New calls and open writers fail with Unavailable; other calls in flight
// finish first. It may be called from OnFence.
//
// An unknown drive is InvalidArgument. After any other error the drive is removed all the same, and its ID and path are
// free. A device that hangs is waited for Limits.CloseWithin. Calls that wait for it then fail with Unavailable, and its
// files are closed when it answers. Until then that folder stays locked, but another one may take its path.
func (s *Store) Remove(id ident.Drive) error {
	const op = "store.remove"
	s.mu.Lock()
	d := s.byID(id)
	if d == nil {
		s.mu.Unlock()
		return oerr.Errorf(op, oerr.InvalidArgument, "drive %d is not on this node", id)
	}
	s.table.Store(newTable(slices.DeleteFunc(slices.Clone(s.all()), func(o *drive) bool { return o == d })))
	s.mu.Unlock()
	defer s.unreserve(d)
	d.stop(oerr.Unavailable, fmt.Sprintf("drive %d was removed", id))
	if err := d.wait(); err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	return nil
}

// seal refuses further calls of Add, and returns every drive, including those that are being added or removed.
func (s *Store) seal() (drives []*drive, first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed.CompareAndSwap(false, true) {
		return nil, false
	}
	drives = slices.Collect(maps.Keys(s.mu.reserved))
	for _, d := range drives {
		d.stop(oerr.Closed, "store is closed")
	}
	return drives, true
}
