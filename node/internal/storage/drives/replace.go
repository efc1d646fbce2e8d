package drives

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/base/parse"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/retrylog"
	"objstore/node/internal/storage/folder"
)

const (
	opReplace    = "drives.replace"
	replyTimeout = 5 * time.Second       // for a folder's goroutine; the operator is waiting
	closeTimeout = 2 * storeCloseTimeout // for both stores of the old drive, which may hang
)

// Replace formats the empty folder at path as the next incarnation of a drive, and puts it to use. canSpare must confirm that
// the cluster can rebuild the drive's contents. added reports that the node's command line does not name the folder.
//
// An interrupted call can be repeated: the folder is complete before group 0 gives up the old incarnation, except for its
// identity, which is written last.
func (t *Tasks) Replace(ctx context.Context, mapped *cluster.Drive, path string, canSpare func() error) (added bool, err error) {
	dir, err := parse.RemotePath(path)
	if err != nil {
		return false, oerr.E(opReplace, oerr.InvalidArgument, err)
	}
	if mapped.State == cluster.DriveRemoved {
		return false, oerr.Errorf(opReplace, oerr.InvalidArgument, "drive %d was permanently removed", mapped.ID)
	}
	if !t.formatting.TryLock() {
		return false, t.errFormatting(opReplace)
	}
	defer t.formatting.Unlock()
	m := t.m
	if d := m.find(mapped.ID); d != nil && mapped.State != cluster.DriveFenced && d.snapshot().fault() == nil {
		return false, oerr.Errorf(opReplace, oerr.InvalidArgument, "drive %d is working and in use at %s: to replace it anyway, first run objstore admin drive fence %d",
			mapped.ID, d.dir, mapped.ID)
	}
	next, err := t.checkEmpty(mapped, dir, canSpare)
	if err != nil {
		return false, oerr.E(opReplace, oerr.InvalidArgument, err)
	}
	if err := canSpare(); err != nil {
		return false, err
	}
	v := m.cfg.Source.View()
	e := folder.Entry{Folder: folder.Folder{Dir: dir, Identity: cluster.Identity{Format: max(v.Format, m.level.Load()), ClusterID: m.cfg.Cluster,
		Node: m.cfg.Self, NodeName: t.name, Drive: mapped.ID, DriveUUID: next.UUID, Incarnation: next.Incarnation}}}
	e.Added = true
	for _, d := range m.all() {
		if d.dir == dir { // it may still remember the old drive's fault, which it must not report against the new one
			e.Added = d.snapshot().Added
			wait, cancel := context.WithTimeout(ctx, replyTimeout)
			_ = d.do(wait, func() error { // if it hangs, it reports nothing either
				d.reopen()
				return nil
			})
			cancel()
		}
	}
	if e.Lock, err = cluster.LockFolder(dir); err != nil {
		return false, oerr.E(opReplace, oerr.InvalidArgument, err)
	}
	if err := t.format(ctx, mapped, e); err != nil {
		e.Release()
		return false, err
	}
	t.stop(ctx, mapped.ID)
	m.cfg.Event("drive_replaced")
	m.cfg.Log.Warn("a drive was replaced, and its contents are being rebuilt", "drive", mapped.ID, "incarnation", e.Incarnation, "folder", dir)
	return e.Added, m.swap(ctx, opReplace, e)
}

// checkEmpty checks the folder and returns its incarnation: the next one, or the one that an interrupted call began.
func (t *Tasks) checkEmpty(mapped *cluster.Drive, dir string, canSpare func() error) (folder.Refill, error) {
	next := folder.Refill{Drive: mapped.ID, UUID: ident.New(), Incarnation: mapped.Incarnation + 1}
	if err := t.checkExists(dir); err != nil {
		return next, err
	}
	state, id, err := folder.Check(dir)
	if err != nil {
		return next, err
	}
	if state == cluster.FolderOurs && id.DriveUUID == mapped.UUID {
		return next, errStillHeld(dir, id, canSpare())
	} else if state == cluster.FolderOurs {
		return next, errOccupied(t.m.cfg.Source.View(), dir, id)
	}
	if err := t.checkDevice(dir, mapped.ID); err != nil {
		return next, err
	}
	var begun folder.Refill
	switch err := folder.ReadState(dir, folder.RefillFile, &begun); {
	case errors.Is(err, fs.ErrNotExist):
		return next, nil
	case err != nil:
		return next, err
	case begun.Drive != mapped.ID || (begun.UUID != mapped.UUID && begun.Incarnation != next.Incarnation):
		return next, fmt.Errorf("data folder %s was partly formatted as incarnation %d of drive %d, expected incarnation %d of drive %d: empty it",
			dir, begun.Incarnation, begun.Drive, next.Incarnation, mapped.ID)
	}
	return begun, nil
}

// checkDevice refuses a folder whose drive is not mounted, or that would fail together with a drive other than replaced.
func (t *Tasks) checkDevice(dir string, replaced ident.Drive) error {
	if err := folder.CheckMounted(dir); err != nil {
		return err
	}
	dirs := []string{dir}
	for _, d := range t.m.all() {
		if s := d.snapshot(); s.Drive != replaced && s.Lock != nil && s.broken() == nil {
			dirs = append(dirs, s.Dir)
		}
	}
	return cluster.CheckDevices(dirs, t.m.cfg.AllowSharedDevice)
}

// format writes the folder and makes it the drive's incarnation in group 0.
func (t *Tasks) format(ctx context.Context, mapped *cluster.Drive, e folder.Entry) error {
	m := t.m
	if err := e.Prepare(m.cfg.Settings, t.credentials(), folder.SeedsOf(m.cfg.Source.View(), m.cfg.Self)); err != nil {
		return oerr.E(opReplace, oerr.Internal, err)
	}
	if e.Added {
		m.rememberFolder(ctx, folder.Replacement{Drive: e.Drive, Incarnation: e.Incarnation, Path: e.Dir})
	}
	if mapped.UUID != e.DriveUUID {
		err := retrylog.Command(ctx, m.cfg.Source, m.cfg.Log, &cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: e.Drive,
			Incarnation: e.Incarnation, UUID: e.DriveUUID, State: cluster.DriveActive, Path: e.Dir, Capacity: folder.Capacity(e.Dir)}})
		if err != nil {
			return err
		}
	}
	m.copyRootCredential(e.Dir, t.credentials().NodeKey())
	return oerr.Wrap(opReplace, cluster.WriteIdentity(e.Dir, e.Identity))
}

// swap closes the folders that held e's drive or path, and opens e. It waits briefly for the result.
func (m *Manager) swap(ctx context.Context, op string, e folder.Entry) error {
	next := newDrive(m, e)
	var old []*drive
	m.mu.Lock()
	if m.ctx.Err() != nil {
		m.mu.Unlock()
		e.Release()
		return oerr.Errorf(op, oerr.Unavailable, "the node is stopping; start it with %s", e.Dir)
	}
	m.mu.drives = append(slices.DeleteFunc(m.mu.drives, func(d *drive) bool {
		replaced := d.dir == e.Dir || (e.Drive != 0 && d.snapshot().Drive == e.Drive)
		if replaced {
			old = append(old, d)
		}
		return replaced
	}), next)
	m.wg.Go(func() {
		for _, d := range old {
			d.cancel()
			retry.Wait(m.ctx, d.done, closeTimeout)
		}
		next.run()
	})
	m.mu.Unlock()
	retry.Wait(ctx, next.tried, replyTimeout)
	select {
	case <-next.tried:
		return oerr.Wrap(op, next.snapshot().fault())
	default:
		return nil // the drive's status shows how the opening ends
	}
}
