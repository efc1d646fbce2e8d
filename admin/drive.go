package admin

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"objstore/internal/edge/sigv4"
)

// What can be asked of a drive.
const (
	DriveStatus  = "status"  // how far the last task came
	DriveCheck   = "check"   // check every shard that it ought to have
	DriveLift    = "lift"    // check it, then end its fence
	DriveReplace = "replace" // format a folder as its next incarnation
	DriveFence   = "fence"   // have it take no writes, and its metadata go elsewhere
)

// DriveRequest is about one drive. It is answered by the node that has it, but for DriveFence, which any node takes: the one
// that has the drive may be gone.
type DriveRequest struct {
	Op    string `json:"op"`
	Drive uint32 `json:"drive"`
	Path  string `json:"path,omitempty"` // for replace: the folder on that node
	// AbandonShards lets replace give up an unreadable drive that objects need. Those are lost.
	AbandonShards bool `json:"abandon_shards,omitempty"`
}

// DriveTask is a task on a drive, running or ended. A zero Op is that there was none since the node started.
type DriveTask struct {
	Drive   uint32    `json:"drive"`
	Node    uint32    `json:"node"`
	Op      string    `json:"op"`
	State   string    `json:"state"` // of the drive: active, fenced, removed or missing
	Began   time.Time `json:"began,omitzero"`
	Running bool      `json:"running"`
	Checked int64     `json:"checked"` // shards
	Bad     int64     `json:"bad"`     // of them found missing or corrupt, and queued; repair does not lower it
	Unknown int64     `json:"unknown"` // of them not found out
	Error   string    `json:"error,omitempty"`
	Note    string    `json:"note,omitempty"` // what to do next
	// Repair is of the whole cluster: a task finds what is to be rebuilt, and is done before that is. Only with DriveStatus,
	// while no task runs.
	Repair *RepairInfo `json:"repair,omitempty"`

	AwaitsRestart bool `json:"awaits_restart,omitempty"` // as in DriveInfo

	NodeName string `json:"node_name,omitempty"`
}

// Drive begins what req says, or asks how far it came, and returns at once.
func (c *Client) Drive(ctx context.Context, req DriveRequest) (DriveTask, error) {
	method, query := http.MethodGet, "drive="+strconv.FormatUint(uint64(req.Drive), 10)
	if req.Op != DriveStatus {
		method = http.MethodPost
		query += "&op=" + sigv4.EscapeQuery(req.Op)
		if req.AbandonShards {
			query = "abandon-shards=true&" + query
		}
		if req.Path != "" {
			query += "&path=" + sigv4.EscapeQuery(req.Path)
		}
	}
	var v DriveTask
	return v, c.call(ctx, method, "/v1/drive", query, &v)
}
