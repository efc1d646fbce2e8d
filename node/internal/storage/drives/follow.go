package drives

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
)

// proposalTimeout is short, because a drive notices no failure while it waits for group 0.
const proposalTimeout = 3 * time.Second

// errMapFence is the cause of a fence that the shard store only copies. It is never reported to group 0, because the report
// could arrive after the fence was lifted.
var errMapFence = errors.New("marked as fenced in the cluster map")

// follow applies the newest cluster map to the drive and reports the drive's faults. pending means that it should run again soon.
func (d *drive) follow() (pending bool, err error) {
	registered := d.m.registered.Load() // read before the view, which is then at least as new as this start
	v := d.m.cfg.Source.View()
	if registered && d.Drive != 0 && !d.obsolete() {
		if err := cluster.CheckAgainstView(d.dir, d.Identity, v); err != nil && !oerr.Is(err, oerr.Unavailable) {
			_ = d.close(err) // the cluster has given up the contents
			d.Err = oerr.E("drives.follow", oerr.WrongIncarnation, err)
		}
	}
	if registered && d.Lock == nil && !d.adding {
		d.removed = d.removed || removedFrom(v, d.m.cfg.Self, d.Folder)
		d.logFault()
		if d.Added && !mapsPath(v, d.m.cfg.Self, d.dir) {
			return false, d.m.forget(d) // its drive was replaced or removed, or a replacement was interrupted
		}
	}
	if d.Lock != nil && d.broken() == nil {
		err = errors.Join(d.raiseFormat(d.ctx, max(v.Format, d.m.level.Load())), d.noteStart(), d.noteDoubt())
	}
	err = errors.Join(err, d.applyMap(v))
	if !registered || d.obsolete() || v.NeedsFinalize() {
		return false, err
	}
	ctx, cancel := context.WithTimeout(d.ctx, proposalTimeout)
	defer cancel()
	err = errors.Join(err, d.takeBack(ctx, v), d.reportFences(ctx, v))
	pending, healErr := d.heal(ctx, v)
	if d.refilling {
		d.publish()
		retry.Signal(d.m.changed)
	}
	return pending, errors.Join(err, healErr)
}

// mapsPath reports whether one of the node's drives has this path in v.
func mapsPath(v *cluster.View, node ident.Node, path string) bool {
	for _, mapped := range v.Drives {
		if mapped.Node == node && mapped.Path == path && mapped.State != cluster.DriveRemoved {
			return true
		}
	}
	return false
}

// removedFrom reports whether v has removed the drive in f. A folder without an identity is matched by its path.
func removedFrom(v *cluster.View, node ident.Node, f folder.Folder) bool {
	for _, mapped := range v.Drives {
		if mapped.Node == node && mapped.State == cluster.DriveRemoved && (mapped.ID == f.Drive || (f.Drive == 0 && mapped.Path == f.Dir)) {
			return f.Drive != 0 || !mapsPath(v, node, f.Dir)
		}
	}
	return false
}

// forget stops watching a folder that the command line does not name.
func (m *Manager) forget(d *drive) error {
	m.mu.Lock()
	m.mu.drives = slices.DeleteFunc(m.mu.drives, func(o *drive) bool { return o == d })
	m.mu.Unlock()
	defer d.cancel()
	return m.saveReplacement(m.ctx, d.dir, nil)
}

// fencedIn reports whether v has this incarnation as fenced. A view may be older than the folder.
func fencedIn(v *cluster.View, f folder.Folder) bool {
	mapped := v.Drives[f.Drive]
	return mapped != nil && mapped.State == cluster.DriveFenced && mapped.Incarnation == f.Incarnation
}

// applyMap gives the shard store the drive's minimum epoch, format level and fence. The fence follows the map in both
// directions: after a crash, group 0 replays its log, and the node sees fences that were lifted since.
func (d *drive) applyMap(v *cluster.View) error {
	if !d.shardsOpen {
		return nil
	}
	shards := d.m.cfg.Shards
	var epoch uint64
	for i := range v.PGs {
		if slices.Contains(v.PGs[i].Drives, d.Drive) {
			epoch = max(epoch, v.PGs[i].Epoch)
		}
	}
	if err := shards.SetMinEpoch(d.Drive, epoch); err != nil {
		return err
	}
	// Only a folder that has been raised to a level keeps older binaries out.
	if err := shards.SetFormat(d.Drive, min(v.Format, d.format.Load())); err != nil {
		return err
	}
	mapped := v.Drives[d.Drive]
	switch {
	case fencedIn(v, d.Folder):
		if !d.mapFenced && d.broken() == nil {
			d.m.cfg.Event("drive_fenced")
			d.m.cfg.Log.Error("drive is fenced: it accepts no new shards until you lift the fence or replace it (objstore admin drive --help)", "drive", d.Drive)
		}
		d.mapFenced = true
		return shards.Fence(d.Drive, errMapFence)
	case d.mustFence() != nil:
		return shards.Fence(d.Drive, d.mustFence())
	case !d.mapFenced || mapped == nil || mapped.State != cluster.DriveActive || mapped.Incarnation != d.Incarnation:
		return nil
	}
	if err := shards.Unfence(d.Drive); err != nil {
		return err // the drive has just failed, which the next step notices
	}
	d.mapFenced = false
	d.m.cfg.Log.Info("drive fence was lifted: it accepts writes again", "drive", d.Drive)
	return nil
}

// mustFence returns the fault for which the drive has to be fenced in group 0.
func (d *drive) mustFence() error {
	if err := d.broken(); err != nil {
		return err
	}
	if f := d.failure(); f != nil {
		return errors.New(f.Cause)
	}
	if d.erasedTooOften() {
		return d.damage
	}
	return nil
}

// reportFences fences this drive in group 0 if it has failed. It also fences the drives that failed a write before this
// start, because the node may have been started without their folders.
func (d *drive) reportFences(ctx context.Context, v *cluster.View) error {
	var errs []error
	for _, mapped := range v.Drives {
		if mapped.Node != d.m.cfg.Self || mapped.State != cluster.DriveActive {
			continue
		}
		holder := d.m.find(mapped.ID)
		own := holder == d && (d.Drive == 0 || d.Incarnation == mapped.Incarnation)
		var failure *folder.Failure
		if holder == nil || (holder == d && d.Drive == 0) {
			failure = d.m.failure(folder.Folder{Drive: mapped.ID, Incarnation: mapped.Incarnation}, 0)
		} else if own {
			failure = d.failure()
		}
		if failure == nil && (!own || d.mustFence() == nil) {
			continue
		}
		fence := FenceCommand(mapped)
		switch {
		case own && d.broken() != nil:
			fence.Drive.FailedMount = string(d.mount.ID)
		case failure != nil:
			fence.Drive.FailedMount = string(failure.Mount)
		}
		_, err := d.m.cfg.Source.Exec(ctx, fence)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// FenceCommand returns the group 0 command that fences the present incarnation of a drive.
func FenceCommand(d *cluster.Drive) *cluster.Command {
	return &cluster.Command{Op: cluster.OpDriveState, RequestID: ident.New(),
		Drive: &cluster.Drive{ID: d.ID, Incarnation: d.Incarnation, State: cluster.DriveFenced}}
}

// noteStart detects a folder that missed the node's previous start, as an old copy has, and requests an inventory of it. It then
// records this start. The previous one stays in the file, in case this one never registers.
func (d *drive) noteStart() error {
	previous := d.m.previousStart.Load()
	if d.startNoted || previous == nil || !d.shardsOpen {
		return nil
	}
	var starts []ident.ID
	err := folder.ReadState(d.dir, folder.StartsFile, &starts)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !oerr.IsCorrupt(err) {
		return err
	}
	current := slices.Contains(starts, *previous) || slices.Contains(starts, d.m.cfg.StartID)
	if !current && !errors.Is(err, fs.ErrNotExist) {
		if err := d.requestInventory("it did not take part in the node's previous run"); err != nil {
			return err
		}
	}
	err = d.writeFile(d.ctx, func() error {
		return folder.WriteState(d.dir, folder.StartsFile, []ident.ID{*previous, d.m.cfg.StartID})
	})
	d.startNoted = err == nil
	return err
}
