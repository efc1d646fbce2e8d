package admin

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"objstore/internal/edge/sigv4"
)

// DriveAdder is an optional extension of Node. It serves POST /v1/drive/add.
type DriveAdder interface {
	// AddDrive makes an empty folder a new drive of a running node. It may be repeated. A folder that cannot be used is
	// InvalidArgument, and nothing has changed then.
	AddDrive(ctx context.Context, req AddDriveRequest) (AddedDrive, error)
}

// AddDriveRequest names a folder on a node.
type AddDriveRequest struct {
	Node string `json:"node"` // its name or number
	Path string `json:"path"` // absolute
}

// AddedDrive is the result of AddDrive.
type AddedDrive struct {
	Drive    uint32 `json:"drive"`
	Node     uint32 `json:"node"`
	NodeName string `json:"node_name"`
	Path     string `json:"path"`
	Repeated bool   `json:"repeated,omitempty"` // an earlier request had added it
	Unlisted bool   `json:"unlisted,omitempty"` // the node's command line does not name the folder
}

// WriteTable prints the result and the next action.
func (d *AddedDrive) WriteTable(w io.Writer) error {
	verb, next := "is now", "Data moves to it automatically. To see the progress: objstore admin rebalance status"
	if d.Repeated {
		verb = "is already"
	}
	if d.Unlisted {
		next = fmt.Sprintf("Add %s to the data folders on the command line of node %s. No restart is needed.\n%s", d.Path, d.NodeName, next)
	}
	_, err := fmt.Fprintf(w, "%s %s drive %d of node %s.\nNext: %s\n", d.Path, verb, d.Drive, d.NodeName, next)
	return err
}

func (a *api) addDrive(ctx context.Context, r *http.Request) (any, error) {
	return a.adder.AddDrive(ctx, AddDriveRequest{Node: r.URL.Query().Get("node"), Path: r.URL.Query().Get("path")})
}

// AddDrive makes an empty folder a new drive of a running node.
func (c *Client) AddDrive(ctx context.Context, req AddDriveRequest) (AddedDrive, error) {
	var v AddedDrive
	err := c.call(ctx, http.MethodPost, "/v1/drive/add", "node="+sigv4.EscapeQuery(req.Node)+"&path="+sigv4.EscapeQuery(req.Path), &v)
	return v, err
}
