package server

import (
	"context"
	"net/http"
	"strconv"

	"objstore/admin"
	"objstore/internal/oerr"
)

// DriveManager changes the drives of any node.
type DriveManager interface {
	// Drive begins a task on a drive, or says how far it came. It returns at once.
	Drive(ctx context.Context, req admin.DriveRequest) (admin.DriveTask, error)
	// AddDrive makes an empty folder a new drive of a running node. It may be repeated. A folder that cannot be used is
	// InvalidArgument, and nothing has changed then.
	AddDrive(ctx context.Context, req admin.AddDriveRequest) (admin.AddedDrive, error)
}

func (a *api) drive(ctx context.Context, r *http.Request) (any, error) {
	q := r.URL.Query()
	id, err := strconv.ParseUint(q.Get("drive"), 10, 32)
	if err != nil || id == 0 {
		return nil, oerr.Errorf("admin.drive", oerr.InvalidArgument, "drive: invalid value %q; use the number of a drive", q.Get("drive"))
	}
	req := admin.DriveRequest{Op: q.Get("op"), Drive: uint32(id), Path: q.Get("path"), AbandonShards: q.Get("abandon-shards") == "true"}
	switch {
	case r.Method == http.MethodGet:
		req.Op, req.Path = admin.DriveStatus, ""
	case req.Op != admin.DriveCheck && req.Op != admin.DriveLift && req.Op != admin.DriveReplace && req.Op != admin.DriveFence:
		return nil, oerr.Errorf("admin.drive", oerr.InvalidArgument, "op: invalid value %q; use %s, %s, %s or %s", req.Op, admin.DriveCheck, admin.DriveLift, admin.DriveReplace, admin.DriveFence)
	}
	return a.node.Drive(ctx, req)
}

func (a *api) addDrive(ctx context.Context, r *http.Request) (any, error) {
	return a.node.AddDrive(ctx, admin.AddDriveRequest{Node: r.URL.Query().Get("node"), Path: r.URL.Query().Get("path")})
}
