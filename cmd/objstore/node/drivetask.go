package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/parse"
	"objstore/internal/shellword"
	"objstore/internal/wire"
	"objstore/repair"
)

// Pace of tasks on drives.
const (
	driveCallTimeout = 20 * time.Second // for another node to begin a task or to format a folder
	refillRetry      = 10 * time.Second // before an inventory that did not come to its end is begun again
	refillNoteEvery  = 10 * time.Second // how far an inventory came is written down
)

// driveTasks are the last task on each drive of this node. At most one runs on a drive.
type driveTasks struct {
	mu   sync.Mutex
	last map[ident.Drive]admin.DriveTask

	replaced []ident.Drive // their new folders are used from the next start
}

func (t *driveTasks) markReplaced(d ident.Drive) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.replaced, d) {
		t.replaced = append(t.replaced, d)
	}
}

func (t *driveTasks) replacedDrives() []ident.Drive {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.replaced)
}

func (t *driveTasks) get(d ident.Drive) admin.DriveTask {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last[d]
}

// begin notes a task; false when one runs.
func (t *driveTasks) begin(d ident.Drive, op string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last[d].Running {
		return false
	}
	if t.last == nil {
		t.last = map[ident.Drive]admin.DriveTask{}
	}
	t.last[d] = admin.DriveTask{Op: op, Began: time.Now(), Running: true}
	return true
}

func (t *driveTasks) change(d ident.Drive, f func(*admin.DriveTask)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	task := t.last[d]
	f(&task)
	t.last[d] = task
}

func (t *driveTasks) tally(d ident.Drive, s repair.Tally) {
	t.change(d, func(task *admin.DriveTask) { task.Checked, task.Bad, task.Unknown = s.Checked, s.Bad, s.Unknown })
}

func (t *driveTasks) end(d ident.Drive, err error) {
	t.change(d, func(task *admin.DriveTask) {
		task.Running = false
		if err != nil {
			task.Error = oerr.Message(err)
		}
	})
}

// Drive implements admin.Node: the node that has the drive answers.
func (n *node) Drive(ctx context.Context, req admin.DriveRequest) (admin.DriveTask, error) {
	const op = "admin.drive"
	v, err := n.group0.Sync(ctx)
	if err != nil {
		return admin.DriveTask{}, err
	}
	d := v.Drives[ident.Drive(req.Drive)]
	if d == nil {
		return admin.DriveTask{}, oerr.Errorf(op, oerr.InvalidArgument, "no drive %d (admin info lists them)", req.Drive)
	}
	if req.Op == admin.DriveFence {
		return n.fenceDrive(ctx, d)
	}
	if d.Node == n.self {
		return n.ownDrive(ctx, d, req)
	}
	raw, err := json.Marshal(req)
	if err != nil {
		return admin.DriveTask{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, driveCallTimeout)
	defer cancel()
	reply, err := n.client.Call(ctx, d.Node, wire.MethodAdmin, raw)
	if err != nil {
		return admin.DriveTask{}, n.driveCallError(ctx, v, d, err)
	}
	var t admin.DriveTask
	if err := json.Unmarshal(reply, &t); err != nil || t.Drive != req.Drive {
		return t, oerr.Errorf(op, oerr.NotImplemented, "node %d runs an older objstore that does not support this command", d.Node)
	}
	return t, nil
}

// fenceDrive has a drive of any node fenced in group 0. If its node is there, it follows.
func (n *node) fenceDrive(ctx context.Context, d *cluster.Drive) (admin.DriveTask, error) {
	if d.State == cluster.DriveRemoved {
		return admin.DriveTask{}, oerr.Errorf("admin.drive", oerr.InvalidArgument, "drive %d was permanently removed", d.ID)
	}
	if err := n.tellFenced(ctx, d.ID, d.Incarnation); err != nil {
		return admin.DriveTask{}, err
	}
	return admin.DriveTask{Drive: uint32(d.ID), Node: uint32(d.Node), State: cluster.DriveFenced.String(),
		Note: "metadata replicas move to other drives within seconds, if any are available; to use the drive again, run objstore admin drive lift or replace"}, nil
}

// handleDrive answers another node's Drive.
func (n *node) handleDrive(ctx context.Context, raw []byte) ([]byte, error) {
	req, err := admin.DecodeDriveRequest(raw)
	if err != nil {
		return nil, err
	}
	v, err := n.group0.Sync(ctx)
	if err != nil {
		return nil, err
	}
	d := v.Drives[ident.Drive(req.Drive)]
	if d == nil || d.Node != n.self {
		return nil, oerr.Errorf("admin.drive", oerr.Unavailable, "drive %d does not belong to this node", req.Drive)
	}
	t, err := n.ownDrive(ctx, d, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(&t)
}

func (n *node) ownDrive(ctx context.Context, d *cluster.Drive, req admin.DriveRequest) (admin.DriveTask, error) {
	note := ""
	var err error
	switch req.Op {
	case admin.DriveStatus:
	case admin.DriveCheck:
		err = n.beginTask(d.ID, req.Op, func(ctx context.Context) error { return n.checkDrive(ctx, d.ID) })
	case admin.DriveLift:
		if err = n.mayLift(d); err == nil {
			err = n.beginTask(d.ID, req.Op, func(ctx context.Context) error { return n.liftFence(ctx, d) })
		}
	case admin.DriveReplace:
		if err = n.replaceDrive(ctx, d, req.Path); err == nil {
			note = "restart node " + n.cfg.Name + " with --existing and " + filepath.Clean(parse.Trim(req.Path)) + " in place of " + d.Path
		}
	default:
		err = oerr.Errorf("admin.drive", oerr.NotImplemented, "this node does not support the drive task %q", req.Op)
	}
	if err != nil {
		return admin.DriveTask{}, err
	}
	v := n.group0.View()
	t := n.tasks.get(d.ID)
	t.Drive, t.Node, t.State, t.Note = uint32(d.ID), uint32(n.self), d.State.String(), note
	if now := v.Drives[d.ID]; now != nil {
		t.State = now.State.String()
	}
	t.AwaitsRestart = slices.Contains(n.tasks.replacedDrives(), d.ID)
	if req.Op != admin.DriveStatus {
		return t, nil
	}
	if _, filling := n.refilling.Load(d.ID); filling && !t.Running { // nobody knows yet what is to be rebuilt
		t.Op, t.Running = "inventory", true
	}
	if d.State != cluster.DriveRemoved && n.folders.drive(d.ID) == nil {
		t.State, t.Note = admin.StateMissing, bringBack(v, d)
	}
	if t.AwaitsRestart {
		t.Note = restartAdvice(v, d)
	}
	if !t.Running {
		r := n.countRepairs(ctx, v)
		t.Repair = &r
	}
	return t, nil
}

func nodeName(v *cluster.View, id ident.Node) string {
	if nd := v.Nodes[id]; nd != nil {
		return nd.Name
	}
	return fmt.Sprint(id)
}

// restartAdvice is the step that follows a successful drive replacement.
func restartAdvice(v *cluster.View, d *cluster.Drive) string {
	return fmt.Sprintf("restart node %s with --existing and the new folder %s in place of the old one", nodeName(v, d.Node), d.Path)
}

// driveCallError explains a failed call to the node of d. A refusal and a failed dial can have the same kind, so it pings the node.
func (n *node) driveCallError(ctx context.Context, v *cluster.View, d *cluster.Drive, err error) error {
	const op = "admin.drive"
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusTimeout)
	defer cancel()
	name := nodeName(v, d.Node)
	if _, pingErr := n.client.Call(ctx, d.Node, wire.MethodPing, nil); pingErr == nil {
		return oerr.Errorf(op, oerr.KindOf(err), "node %s: %w", name, err)
	}
	return oerr.Errorf(op, oerr.KindOf(err), "drive %d is on node %s, which is not responding. Start the node (without %s if that drive is broken) and try again. "+
		"If the node has no working drive, replace it: objstore cluster token --replace %s\ncause: %w", d.ID, name, d.Path, shellword.Quote(name), err)
}

// bringBack says what to do about a drive without which its node was started.
func bringBack(v *cluster.View, d *cluster.Drive) string {
	text := fmt.Sprintf("restart node %s with %s, or replace the drive (objstore admin drive replace %d --path NEW_FOLDER)", nodeName(v, d.Node), d.Path, d.ID)
	if g := v.Groups[0]; g != nil && len(g.Replicas) == 2 { // neither is a majority without the other
		text += fmt.Sprintf("; if it is permanently lost, first restart only the surviving node with --forsake %d", d.ID)
	}
	return text
}

// beginTask runs a task in the background until it ends or the node does.
func (n *node) beginTask(d ident.Drive, op string, f func(context.Context) error) error {
	if n.folders.drive(d) == nil {
		return oerr.Errorf("admin.drive", oerr.Unavailable, "drive %d is not in use: its node was started without its folder", d)
	}
	if !n.tasks.begin(d, op) {
		return oerr.Errorf("admin.drive", oerr.Busy, "a task on drive %d is running: %s", d, n.tasks.get(d).Op)
	}
	n.background(n.life, func(ctx context.Context) {
		err := f(ctx)
		n.tasks.end(d, err)
		n.cfg.Log.Info("drive task finished", "drive", d, "task", op, "error", err)
	})
	return nil
}

func (n *node) checkDrive(ctx context.Context, d ident.Drive) error {
	sum, err := n.repair.Inventory(ctx, d, func(s repair.Tally) { n.tasks.tally(d, s) })
	n.tasks.tally(d, sum)
	return allKnown(sum, err)
}

func allKnown(sum repair.Tally, err error) error {
	if err == nil && sum.Unknown > 0 {
		err = oerr.Errorf("node.check_drive", oerr.Unavailable, "could not determine the state of %d shards", sum.Unknown)
	}
	return err
}

// mayLift refuses what no check can make good.
func (n *node) mayLift(d *cluster.Drive) error {
	const op = "node.lift"
	if d.State != cluster.DriveFenced {
		return oerr.Errorf(op, oerr.InvalidArgument, "drive %d is %s, not fenced", d.ID, d.State)
	}
	if cause, ok := n.folders.fenced()[d.ID]; ok {
		return oerr.Errorf(op, oerr.InvalidArgument, "drive %d had a metadata failure (%s), so its fence cannot be lifted: replace it (objstore admin drive replace)", d.ID, cause)
	}
	if st := n.store.Liftable(d.ID); st != nil {
		return oerr.E(op, oerr.InvalidArgument, st)
	}
	return nil
}

// liftFence checks the drive and ends its fence. Group 0 learns it first: while it says fenced, the store is fenced again
// at every new view.
func (n *node) liftFence(ctx context.Context, d *cluster.Drive) error {
	if err := n.checkDrive(ctx, d.ID); err != nil {
		return err
	}
	if err := n.mayLift(d); err != nil { // it failed under the check
		return err
	}
	err := n.tell(ctx, &cluster.Command{Op: cluster.OpDriveState, RequestID: ident.New(),
		Drive: &cluster.Drive{ID: d.ID, Incarnation: d.Incarnation, State: cluster.DriveActive}})
	if err != nil {
		return err
	}
	if err = n.followFence(ctx, n.folders.drive(d.ID)); err == nil {
		err = n.store.Liftable(d.ID)
	}
	if err != nil { // it failed in this moment: fenced again, for everybody to know
		return errors.Join(err, n.tellFenced(ctx, d.ID, d.Incarnation))
	}
	n.metrics.Event("drive_fence_lifted")
	n.repair.Kick()
	return nil
}

// refill has everything rebuilt that a replaced drive held: its folder carries a note until each shard that it ought to
// have is there or has a repair row.
func (n *node) refill(ctx context.Context) {
	for _, d := range n.folders.drives {
		var note refillNote
		if readState(d.dir, refillFile, &note) != nil || note.Incarnation != d.Incarnation {
			continue
		}
		n.background(ctx, func(ctx context.Context) {
			for !n.registered.Load() || !n.group0.View().Formed || !n.tasks.begin(d.Drive, "inventory") {
				if !pause(ctx, time.Second) {
					return
				}
			}
			for {
				err := n.refillDrive(ctx, d, &note)
				if err == nil {
					err = removeState(d.dir, refillFile)
				}
				if err == nil {
					n.refilling.Delete(d.Drive)
				}
				if err == nil || ctx.Err() != nil {
					n.tasks.end(d.Drive, err)
					n.repair.Kick()
					return
				}
				n.cfg.Log.Warn("inventory of a replaced drive failed; retrying", "drive", d.Drive, "error", err)
				if !pause(ctx, refillRetry) {
					return
				}
			}
		})
	}
}

// refillDrive makes the inventory from where the note says, and notes how far it came with nothing left unknown.
func (n *node) refillDrive(ctx context.Context, d drive, note *refillNote) error {
	noted := time.Now()
	sum, err := n.repair.Refill(ctx, d.Drive, d.Incarnation, note.From, func(s repair.Tally, at repair.Place) {
		n.tasks.tally(d.Drive, s)
		if s.Unknown > 0 || time.Since(noted) < refillNoteEvery {
			return
		}
		next := *note
		if next.From = at; writeState(d.dir, refillFile, next) == nil {
			*note, noted = next, time.Now()
		}
	})
	n.tasks.tally(d.Drive, sum)
	return allKnown(sum, err)
}
