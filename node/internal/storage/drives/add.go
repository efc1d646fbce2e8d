package drives

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"objstore/cluster"
	"objstore/internal/base/parse"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/retrylog"
	"objstore/node/internal/storage/folder"
)

const opAdd = "drives.add"

// Addition is the result of Add.
type Addition struct {
	Drive    ident.Drive
	Dir      string
	Repeated bool // an earlier call had finished
	Unlisted bool // the node's command line does not name the folder
}

// Add makes the empty folder at path a new drive of this node, and puts it to use.
//
// It saves the drive's UUID in the folder, and then asks group 0 for a drive number. The folder's goroutine formats it when the
// cluster map has that UUID (finishAdd), also after a restart. An interrupted call can be repeated.
func (t *Tasks) Add(ctx context.Context, path string) (Addition, error) {
	dir, err := parse.RemotePath(path)
	if err != nil {
		return Addition{}, oerr.E(opAdd, oerr.InvalidArgument, err)
	}
	if !t.formatting.TryLock() {
		return Addition{}, t.errFormatting(opAdd)
	}
	defer t.formatting.Unlock()
	m := t.m
	v, err := m.cfg.Source.Sync(ctx)
	if err != nil {
		return Addition{}, err
	}
	result := Addition{Dir: dir, Unlisted: true}
	id, begun := m.addedIdentity(dir)
	if s := m.settle(ctx, dir); s != nil {
		result.Unlisted = s.Added
		if begun && s.Lock != nil && s.DriveUUID == id.DriveUUID && v.Current(s.Drive, s.Incarnation) {
			result.Drive, result.Repeated = s.Drive, true
			return result, oerr.Wrap(opAdd, s.fault())
		}
	}
	if !begun {
		id = cluster.Identity{ClusterID: m.cfg.Cluster, Node: m.cfg.Self, NodeName: t.name, DriveUUID: ident.New(), Incarnation: 1}
	}
	if err := t.checkNew(v, dir, id, begun); err != nil {
		return result, oerr.E(opAdd, oerr.InvalidArgument, err)
	}
	if err := t.beginAdd(dir, id, begun); err != nil {
		return result, err
	}
	remember := func() {
		if result.Unlisted {
			m.rememberFolder(ctx, folder.Replacement{Drive: result.Drive, Incarnation: id.Incarnation, Path: dir})
		}
	}
	remember()
	proposalErr := retrylog.Command(ctx, m.cfg.Source, m.cfg.Log, &cluster.Command{Op: cluster.OpAddDrive,
		Drive: &cluster.Drive{Node: m.cfg.Self, UUID: id.DriveUUID, Path: dir, Capacity: folder.Capacity(dir)}})
	// The folder is watched even after an error, because the proposal may still be applied.
	err = m.swap(ctx, opAdd, folder.Entry{Dir: dir, Err: folder.ErrUnformatted, Added: result.Unlisted})
	mapped := withUUID(m.cfg.Source.View(), id.DriveUUID)
	switch {
	case mapped == nil && proposalErr != nil:
		return result, oerr.Errorf(opAdd, oerr.KindOf(proposalErr), "the cluster has not confirmed the new drive; repeat the command: %w", proposalErr)
	case mapped == nil:
		return result, oerr.Errorf(opAdd, oerr.InvalidArgument, "data folder %s was prepared for a drive that has been replaced since: empty it first", dir)
	}
	result.Drive = mapped.ID
	remember()
	return result, err
}

// settle lets a folder's goroutine finish an interrupted addition, and returns its state. It returns nil for an unknown folder.
func (m *Manager) settle(ctx context.Context, dir string) *state {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	for _, d := range m.all() {
		if d.dir == dir {
			_ = d.do(ctx, func() error { // a removed drive may hang, and is then swapped out
				if d.adding {
					d.open()
				}
				return nil
			})
			return d.snapshot()
		}
	}
	return nil
}

// addedIdentity returns the identity that Add saved in a folder, if it is one of this node.
func (m *Manager) addedIdentity(dir string) (id cluster.Identity, ok bool) {
	err := folder.ReadState(dir, folder.AddedFile, &id)
	return id, err == nil && id.ClusterID == m.cfg.Cluster && id.Node == m.cfg.Self
}

func withUUID(v *cluster.View, uuid ident.ID) *cluster.Drive {
	for _, d := range v.Drives {
		if d.UUID == uuid {
			return d
		}
	}
	return nil
}

// checkNew refuses a folder that cannot become the drive id. It changes nothing.
func (t *Tasks) checkNew(v *cluster.View, dir string, id cluster.Identity, begun bool) error {
	count := 0
	for _, d := range v.Drives {
		if d.UUID == id.DriveUUID && d.State == cluster.DriveRemoved {
			return fmt.Errorf("data folder %s held drive %d, which was removed: empty it first", dir, d.ID)
		}
		if d.Node != id.Node || d.State == cluster.DriveRemoved {
			continue
		}
		switch {
		case d.UUID == id.DriveUUID && d.Path == dir:
			continue
		case d.UUID == id.DriveUUID:
			return fmt.Errorf("data folder %s was added as drive %d at %s: use that path", dir, d.ID, d.Path)
		case d.Path == dir:
			return fmt.Errorf("%s is the folder of drive %d: give another folder, or if that drive is lost, run objstore admin drive replace %[2]d --path %[1]s", dir, d.ID)
		case strings.HasPrefix(dir, d.Path+"/"), strings.HasPrefix(d.Path, strings.TrimSuffix(dir, "/")+"/"):
			return fmt.Errorf("data folder %s and %s, the folder of drive %d, are nested: give a folder on a drive of its own", dir, d.Path, d.ID)
		}
		count++
	}
	if count >= cluster.MaxDrivesPerNode {
		return fmt.Errorf("node %s has %d drives, which is the limit: add the drive to another node, or drain and remove one first", t.name, count)
	}
	if err := t.checkUnused(v, dir, begun); err != nil {
		return err
	}
	return t.checkDevice(dir, 0)
}

// checkUnused refuses a folder that is not empty, unless it has only the files of an interrupted Add.
func (t *Tasks) checkUnused(v *cluster.View, dir string, begun bool) error {
	if err := t.checkExists(dir); err != nil {
		return err
	}
	state, id, err := cluster.CheckFolder(dir, folder.AddedFile+".tmp")
	if begun && !folder.Has(dir, folder.MetaDir) {
		state, id, err = folder.Check(dir)
	}
	if err != nil || state == cluster.FolderEmpty {
		return err
	}
	return errOccupied(v, dir, id)
}

func (t *Tasks) checkExists(dir string) error {
	switch st, err := os.Stat(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("data folder %s does not exist on node %s: mount the new drive or create the folder, then try again", dir, t.name)
	case err == nil && !st.IsDir():
		return fmt.Errorf("%s is not a folder: create a file system on the new drive, mount it, and give its mount point", dir)
	}
	return nil
}

// beginAdd writes what the folder needs besides its drive number.
func (t *Tasks) beginAdd(dir string, id cluster.Identity, begun bool) error {
	lock, err := cluster.LockFolder(dir)
	if err != nil {
		return oerr.E(opAdd, oerr.InvalidArgument, err)
	}
	defer func() { _ = lock.Close() }() // the kernel drops the lock with the descriptor
	// Another node on this machine may have claimed the folder before the lock was taken.
	if err := t.checkUnused(t.m.cfg.Source.View(), dir, begun); err != nil {
		return oerr.E(opAdd, oerr.InvalidArgument, err)
	}
	if err := folder.WriteState(dir, folder.AddedFile, id); err != nil {
		return oerr.E(opAdd, oerr.Internal, err)
	}
	t.m.copyRootCredential(dir, t.credentials().NodeKey())
	return oerr.Wrap(opAdd, t.credentials().Write(dir))
}

// finishAdd formats a folder that Add has prepared, once the cluster map has its drive.
func (d *drive) finishAdd() {
	id, begun := d.m.addedIdentity(d.dir)
	v := d.m.cfg.Source.View()
	mapped := withUUID(v, id.DriveUUID)
	// A folder with metadata has been in use and has lost its identity. It is not a new drive.
	d.adding = begun && !folder.Has(d.dir, folder.MetaDir) && (mapped == nil || mapped.State != cluster.DriveRemoved)
	if !d.adding || mapped == nil {
		return
	}
	id.Drive, id.Format = mapped.ID, max(v.Format, d.m.level.Load())
	if d.Err = d.m.formatAdded(folder.Folder{Dir: d.dir, Identity: id}); d.Err != nil {
		return
	}
	d.adding = false
	d.m.cfg.Event("drive_added")
	d.m.cfg.Log.Info("a drive was added", "drive", id.Drive, "folder", d.dir)
	d.probe()
}

func (m *Manager) formatAdded(f folder.Folder) error {
	lock, err := cluster.LockFolder(f.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // the kernel drops the lock with the descriptor
	if state, _, err := folder.Check(f.Dir); err != nil || state == cluster.FolderOurs {
		return err
	}
	if err := f.FormatStore(m.cfg.Settings, folder.SeedsOf(m.cfg.Source.View(), m.cfg.Self)); err != nil {
		return err
	}
	return cluster.WriteIdentity(f.Dir, f.Identity)
}
