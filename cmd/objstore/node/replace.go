package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/parse"
	"objstore/internal/wire"
	"objstore/repair"
)

// refillFile stands in the folder of a drive that took another's place: first so that a replacement that was cut short goes
// on where it was, then until the inventory has found everything that is to be rebuilt.
const refillFile = "refill.json"

// refillNote is refill.json.
type refillNote struct {
	Drive       ident.Drive       `json:"drive"`
	UUID        ident.ID          `json:"uuid"`
	Incarnation ident.Incarnation `json:"incarnation"`
	From        repair.Place      `json:"from"` // where the inventory goes on: all before it is known
}

// drive returns a drive that this process uses, nil if it does not.
func (f *folders) drive(id ident.Drive) *drive {
	for i := range f.drives {
		if f.drives[i].Drive == id {
			return &f.drives[i]
		}
	}
	return nil
}

// replaceDrive formats dir as the next incarnation of d. The order makes it safe to be cut short anywhere: everything is
// on the folder before group 0 gives the old incarnation up, and the identity comes last.
func (n *node) replaceDrive(ctx context.Context, d *cluster.Drive, dir string) error {
	const op = "node.replace"
	dir, err := parse.RemotePath(dir)
	if err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	if d.State == cluster.DriveRemoved {
		return oerr.Errorf(op, oerr.InvalidArgument, "drive %d was permanently removed", d.ID)
	}
	if n.folders.drive(d.ID) != nil && d.State != cluster.DriveFenced {
		return oerr.Errorf(op, oerr.InvalidArgument, "drive %d is %s and in use at %s: first restart the node without this folder", d.ID, d.State, d.Path)
	}
	if err := n.canSpare(ctx, n.group0.View(), fmt.Sprintf("drive %d", d.ID), map[ident.Drive]bool{d.ID: true}); err != nil {
		return err
	}
	if !n.tasks.begin(d.ID, "replace") {
		return oerr.Errorf(op, oerr.Busy, "a task on drive %d is running", d.ID)
	}
	err = n.takePlace(ctx, d, dir)
	n.tasks.end(d.ID, err)
	return err
}

func (n *node) takePlace(ctx context.Context, d *cluster.Drive, dir string) error {
	const op = "node.replace"
	next, err := n.emptyFolder(d, dir)
	if err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	lock, err := cluster.LockFolder(dir)
	if err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	defer lock.Close()
	into := drive{dir, cluster.Identity{ClusterID: n.folders.creds.Cluster, Node: n.self, NodeName: n.cfg.Name, Drive: d.ID,
		DriveUUID: next.UUID, Incarnation: next.Incarnation}}
	if err := n.fillFolder(into, next); err != nil {
		return oerr.E(op, oerr.Internal, err)
	}
	if d.UUID != next.UUID {
		err := n.tell(ctx, &cluster.Command{Op: cluster.OpDriveState, RequestID: ident.New(), Drive: &cluster.Drive{ID: d.ID,
			Incarnation: next.Incarnation, UUID: next.UUID, State: cluster.DriveActive, Path: dir, Capacity: capacity(dir)}})
		if err != nil {
			return err
		}
	}
	if err := cluster.WriteIdentity(dir, into.Identity); err != nil {
		return oerr.Wrap(op, err)
	}
	n.tasks.markReplaced(d.ID)
	n.metrics.Event("drive_replaced")
	n.cfg.Log.Warn("a drive was replaced: its shards will be rebuilt after the node restarts with the new folder", "drive", d.ID, "incarnation", next.Incarnation, "folder", dir)
	return nil
}

// emptyFolder checks the folder and says which incarnation it is to be: the one that an earlier call began, or the next.
func (n *node) emptyFolder(d *cluster.Drive, dir string) (refillNote, error) {
	next := refillNote{Drive: d.ID, UUID: ident.New(), Incarnation: d.Incarnation + 1}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) { // a slip of the pen, or a drive that is not mounted
		return next, fmt.Errorf("data folder %s does not exist on node %s: mount the new drive or create the folder, then try again", dir, n.cfg.Name)
	}
	state, id, err := cluster.CheckFolder(dir, formatted()...)
	if err != nil {
		return next, err
	}
	if state == cluster.FolderOurs {
		return next, fmt.Errorf("data folder %s belongs to drive %d of node %d (incarnation %d): empty it, or give another folder", dir, id.Drive, id.Node, id.Incarnation)
	}
	if err := unmounted(dir); err != nil {
		return next, err
	}
	dirs := []string{dir}
	for _, o := range n.folders.drives {
		if o.Drive != d.ID {
			dirs = append(dirs, o.dir)
		}
	}
	if err := cluster.CheckDevices(dirs, n.cfg.AllowSharedDevice); err != nil {
		return next, err
	}
	var begun refillNote
	switch err := readState(dir, refillFile, &begun); {
	case errors.Is(err, fs.ErrNotExist):
		return next, nil
	case err != nil:
		return next, err
	case begun.Drive != d.ID || begun.UUID != d.UUID && begun.Incarnation != next.Incarnation:
		return next, fmt.Errorf("data folder %s was partly formatted as incarnation %d of drive %d, expected incarnation %d of drive %d: empty it", dir, begun.Incarnation, begun.Drive, next.Incarnation, d.ID)
	}
	return begun, nil
}

// fillFolder writes all but the identity.
func (n *node) fillFolder(into drive, next refillNote) error {
	if err := writeState(into.dir, refillFile, next); err != nil {
		return err
	}
	if err := n.folders.creds.Write(into.dir); err != nil {
		return err
	}
	seeds := map[ident.Node]string{}
	for id, nd := range n.group0.View().Nodes {
		if id != n.self && !nd.Removed {
			seeds[id] = nd.Internode
		}
	}
	if err := writeState(into.dir, seedsFile, seeds); err != nil {
		return err
	}
	return formatStore(&n.cfg, n.folders.creds.Cluster, into)
}

// canReplace refuses to give a node up for its successor while it answers, or others cannot make up for its drives.
func (n *node) canReplace(ctx context.Context, v *cluster.View, id ident.Node) error {
	const op = "node.replace"
	nd := v.Nodes[id]
	if nd == nil || nd.Removed {
		return oerr.Errorf(op, oerr.InvalidArgument, "node %d cannot be replaced: it is not a cluster member", id)
	}
	pctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if _, err := n.client.Call(pctx, id, wire.MethodPing, nil); id == n.self || err == nil {
		return oerr.Errorf(op, oerr.InvalidArgument, "node %s still answers: it can only be replaced when it is down", nd.Name)
	}
	lost := map[ident.Drive]bool{}
	for _, d := range v.Drives {
		if d.Node == id {
			lost[d.ID] = true
		}
	}
	return n.canSpare(ctx, v, "node "+nd.Name, lost)
}
