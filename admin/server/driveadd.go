package server

import (
	"context"
	"net/http"

	"objstore/admin"
)

// DriveAdder is an optional extension of Node. It serves POST /v1/drive/add.
type DriveAdder interface {
	// AddDrive makes an empty folder a new drive of a running node. It may be repeated. A folder that cannot be used is
	// InvalidArgument, and nothing has changed then.
	AddDrive(ctx context.Context, req admin.AddDriveRequest) (admin.AddedDrive, error)
}

func (a *api) addDrive(ctx context.Context, r *http.Request) (any, error) {
	return a.adder.AddDrive(ctx, admin.AddDriveRequest{Node: r.URL.Query().Get("node"), Path: r.URL.Query().Get("path")})
}
