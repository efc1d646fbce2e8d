package drives

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/storage/replicas"
)

// A drive that failed returns in these steps, each of which can be repeated after a crash:
//
//  1. The replicas of a failed metadata store are retired. Groups with a quorum remove them.
//  2. The operator remounts the file system, and the node opens the shards again.
//  3. When no group lists a replica in the failed store, the node erases it and closes the failure.
//     If a group has no quorum, objstore recover does that instead.
//  4. The node lifts its own fence, and reads every shard in the background.

// watchMount lets go of a broken drive that was unmounted, and opens it when it is on a new mount.
func (d *drive) watchMount() {
	cause := d.broken()
	if cause == nil {
		return
	}
	_, err := os.Lstat(filepath.Join(d.dir, cluster.IdentityFile))
	now := folder.MountOf(d.dir)
	unmounted := errors.Is(err, fs.ErrNotExist) && !d.mount.NeedsReboot() && folder.MountOf(d.mount.Point).ID != d.mount.ID
	if unmounted && d.Lock != nil { // an open file would keep the old mount alive
		_ = d.close(cause) // there is nothing to save
		d.Err = oerr.Errorf("drives.watch", oerr.Unavailable, "%s", message(cause))
	}
	d.unmounted = unmounted
	if err == nil && now.ID != d.mount.ID && !now.NeedsReboot() { // the old ID is incomplete if even stat failed
		d.reopen()
	}
}

// worksSince reports whether the drive is open, without a fault, on a later mount than failed.
func (s *state) worksSince(failed folder.MountID) bool {
	return s.shardsOpen && s.broken() == nil && s.mount.ID.Follows(failed)
}

// remountStep returns the value of admin.DriveInfo.Remount. f is the drive's open failure, or nil.
func (s *state) remountStep(v *cluster.View, f *folder.Failure) string {
	switch {
	case s.unmounted:
		return admin.RemountMount
	case f != nil && s.worksSince(f.Mount), f == nil && s.mayLift(v):
		return admin.RemountDone
	case (f == nil || s.mount.ID.Follows(f.Mount)) && !errors.Is(s.broken(), syscall.EROFS) && !errors.Is(s.broken(), syscall.EIO):
		return ""
	case s.mount.NeedsReboot():
		return admin.RemountReboot
	}
	return admin.RemountUnmount
}

// mayLift reports whether v has a fence that the node set itself, and whose cause has ended.
func (s *state) mayLift(v *cluster.View) bool {
	return fencedIn(v, s.Folder) && s.fault() == nil && s.worksSince(folder.MountID(v.Drives[s.Drive].FailedMount))
}

// takeBack takes the steps that are due. A new view or a new mount makes the next one due.
func (d *drive) takeBack(ctx context.Context, v *cluster.View) error {
	if f := d.failure(); f != nil {
		if recorded := replicas.Recorded(v, d.Folder); f.Metadata && len(recorded) > 0 {
			return d.retire(ctx, v, recorded)
		}
		if !d.worksSince(f.Mount) {
			return nil
		}
		if err := d.closeFailure(ctx, f); err != nil {
			return err
		}
	}
	if !d.mayLift(v) || d.mustFence() != nil {
		return nil
	}
	if err := d.recheck(remounted); err != nil {
		return err
	}
	lift := FenceCommand(v.Drives[d.Drive])
	lift.Drive.State, lift.Drive.FailedMount = cluster.DriveActive, v.Drives[d.Drive].FailedMount
	_, err := d.m.cfg.Source.Exec(ctx, lift)
	if err == nil {
		d.m.cfg.Event("drive_fence_lifted")
	}
	return err
}

const remounted = "it was remounted after a failure"

// closeFailure ends the failure of a remounted drive.
func (d *drive) closeFailure(ctx context.Context, f *folder.Failure) error {
	if f.Metadata {
		v, err := d.m.cfg.Source.Sync(ctx)
		if err != nil || len(replicas.Recorded(v, d.Folder)) > 0 {
			return err
		}
		if err := replicas.Erase(d.Folder); err != nil {
			return err
		}
	}
	if err := d.recheck(remounted); err != nil {
		return err
	}
	at := d.Folder
	if err := d.writeFile(d.ctx, func() error { return at.Return(f) }); err != nil {
		return err
	}
	d.returned, d.mapFenced = max(d.Returned(), f.Number), true // from here on, the store's fence follows the map
	d.forgetClosedFailure()
	d.open()
	return d.applyMap(d.m.cfg.Source.View())
}
