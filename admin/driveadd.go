package admin

import (
	"context"
	"net/http"

	"objstore/internal/edge/sigv4"
)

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

// AddDrive makes an empty folder a new drive of a running node.
func (c *Client) AddDrive(ctx context.Context, req AddDriveRequest) (AddedDrive, error) {
	var v AddedDrive
	err := c.call(ctx, http.MethodPost, "/v1/drive/add", "node="+sigv4.EscapeQuery(req.Node)+"&path="+sigv4.EscapeQuery(req.Path), &v)
	return v, err
}
