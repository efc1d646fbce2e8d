package control

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/node/internal/retrylog"
	"objstore/node/internal/storage/drives"
)

// driveCallTimeout is how long another node may take to start a task or to format a folder.
const driveCallTimeout = 20 * time.Second

// Drive implements server.DriveManager: the node that has the drive answers.
func (s *Service) Drive(ctx context.Context, req admin.DriveRequest) (admin.DriveTask, error) {
	const op = "admin.drive"
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return admin.DriveTask{}, err
	}
	d := v.Drives[ident.Drive(req.Drive)]
	if d == nil {
		return admin.DriveTask{}, oerr.Errorf(op, oerr.InvalidArgument, "no drive %d (admin info lists them)", req.Drive)
	}
	if req.Op == admin.DriveFence {
		return s.fenceDrive(ctx, d)
	}
	if d.State == cluster.DriveRemoved && req.Op == admin.DriveStatus { // its node may be gone too
		return admin.DriveTask{Drive: req.Drive, Node: uint32(d.Node), NodeName: v.NodeName(d.Node), State: d.State.String()}, nil
	}
	if d.State == cluster.DriveRemoved {
		return admin.DriveTask{}, oerr.Errorf(op, oerr.InvalidArgument, "drive %d was permanently removed; to add a new one, run objstore admin drive add", d.ID)
	}
	if d.Node == s.deps.Self {
		return s.ownDrive(ctx, d, req)
	}
	raw, err := json.Marshal(req)
	if err != nil {
		return admin.DriveTask{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, driveCallTimeout)
	defer cancel()
	reply, err := s.deps.Caller.Call(ctx, d.Node, wire.MethodAdmin, raw)
	if err != nil {
		return admin.DriveTask{}, s.driveCallError(ctx, v, d, err)
	}
	var t admin.DriveTask
	if err := json.Unmarshal(reply, &t); err != nil || t.Drive != req.Drive {
		return t, oerr.Errorf(op, oerr.Internal, "node %s sent an invalid reply: %.100q", v.NodeName(d.Node), reply)
	}
	return t, nil
}

// fenceDrive has a drive of any node fenced in group 0. If its node is there, it follows.
func (s *Service) fenceDrive(ctx context.Context, d *cluster.Drive) (admin.DriveTask, error) {
	if d.State == cluster.DriveRemoved {
		return admin.DriveTask{}, oerr.Errorf("admin.drive", oerr.InvalidArgument, "drive %d was permanently removed", d.ID)
	}
	if err := retrylog.Command(ctx, s.deps.Source, s.deps.Log, drives.FenceCommand(d)); err != nil {
		return admin.DriveTask{}, err
	}
	note := "its metadata replicas and shards are rebuilt on other drives where possible (objstore admin info says if not); to use the drive again, run objstore admin drive lift or replace"
	if drives.FencesStopWrites(s.deps.Source.View(), d.ID) {
		note = fmt.Sprintf("WRITES NOW FAIL, because too many drives are fenced (objstore admin info); replace this drive, or if it works, run objstore admin drive lift %d", d.ID)
	}
	return admin.DriveTask{Drive: uint32(d.ID), Node: uint32(d.Node), State: cluster.DriveFenced.String(), Note: note}, nil
}

// handleDrive answers another node's Drive.
func (s *Service) handleDrive(ctx context.Context, raw []byte) ([]byte, error) {
	var req admin.DriveRequest
	if err := json.Unmarshal(raw, &req); err != nil {
		return nil, oerr.E("admin.drive", oerr.InvalidArgument, err)
	}
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return nil, err
	}
	d := v.Drives[ident.Drive(req.Drive)]
	if d == nil || d.Node != s.deps.Self {
		return nil, oerr.Errorf("admin.drive", oerr.Unavailable, "drive %d does not belong to this node", req.Drive)
	}
	t, err := s.ownDrive(ctx, d, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(&t)
}

func (s *Service) ownDrive(ctx context.Context, d *cluster.Drive, req admin.DriveRequest) (admin.DriveTask, error) {
	var oldPath string
	var added bool
	var err error
	switch req.Op {
	case admin.DriveStatus:
	case admin.DriveCheck:
		err = s.deps.Tasks.Check(d.ID)
	case admin.DriveLift:
		err = s.deps.Tasks.Lift(ctx, d)
	case admin.DriveReplace:
		oldPath = s.ownPath(d)
		added, err = s.deps.Tasks.Replace(ctx, d, req.Path, func() error {
			return s.CanReplaceDrive(ctx, s.deps.Source.View(), d.ID, req.AbandonShards)
		})
	default:
		err = oerr.Errorf("admin.drive", oerr.NotImplemented, "this node does not support the drive task %q", req.Op)
	}
	if err != nil {
		return admin.DriveTask{}, err
	}
	v := s.deps.Source.View()
	d = v.Drives[d.ID]
	t := s.deps.Tasks.Last(d.ID)
	if req.Op == admin.DriveReplace {
		t = admin.DriveTask{Op: req.Op, Note: fmt.Sprintf("the rebuild has started; to see its progress: objstore admin drive status %d", d.ID)}
	}
	if added && oldPath != d.Path {
		t.Note += fmt.Sprintf("; before node %s next starts, put %s in place of %s on its command line", v.NodeName(d.Node), d.Path, oldPath)
	}
	t.Drive = uint32(d.ID)
	t.Node = uint32(s.deps.Self)
	t.State = d.State.String()
	if req.Op != admin.DriveStatus {
		return t, nil
	}
	own, _ := s.deps.Drives.Status()
	switch i := slices.IndexFunc(own, func(o admin.DriveInfo) bool { return o.ID == t.Drive }); {
	case i < 0 && d.State != cluster.DriveRemoved:
		t.State, t.Note = admin.StateMissing, bringBack(v, d, s.ownPath(d))
	case i >= 0 && (own[i].Unreadable || own[i].State == "full") && d.State == cluster.DriveActive:
		t.State, t.Note = own[i].State, own[i].Cause
	}
	if !t.Running {
		info, err := s.Info(ctx)
		t.Repair = &info.Repair
		return t, err
	}
	return t, nil
}

// driveCallError explains a failed call to the node of d. A refusal and a failed dial can have the same kind, so it pings the node.
func (s *Service) driveCallError(ctx context.Context, v *cluster.View, d *cluster.Drive, err error) error {
	const op = "admin.drive"
	name := v.NodeName(d.Node)
	if s.answers(context.WithoutCancel(ctx), d.Node) {
		return oerr.Errorf(op, oerr.KindOf(err), "node %s: %w", name, err)
	}
	return oerr.Errorf(op, oerr.KindOf(err), "drive %d is on node %s, which is not responding. Start the node and try again. "+
		"If the node has no working drive, replace it: objstore cluster token --replace %s\ncause: %w", d.ID, name, shellword.Quote(name), err)
}

// answers reports whether a node responds to a ping.
func (s *Service) answers(ctx context.Context, id ident.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, err := s.deps.Caller.Call(ctx, id, wire.MethodPing, nil)
	return err == nil
}

// bringBack says what to do about a drive without which its node was started.
func bringBack(v *cluster.View, d *cluster.Drive, path string) string {
	text := fmt.Sprintf("mount %s and make sure that the command line of node %s names it, or replace the drive (objstore admin drive replace %d --path NEW_FOLDER)",
		path, v.NodeName(d.Node), d.ID)
	if g := v.Groups[0]; g != nil && len(g.Replicas) == 2 { // neither is a majority without the other
		text += fmt.Sprintf("; if it is permanently lost, first restart only the surviving node with --forsake %d", d.ID)
	}
	return text
}
