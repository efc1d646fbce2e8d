package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"text/tabwriter"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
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

	NodeName string `json:"node_name,omitempty"` // empty from release 0.5 and older
}

// WriteTable prints the task for people.
func (t *DriveTask) WriteTable(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	driveState, uncounted := t.State, ""
	if t.AwaitsRestart {
		driveState = awaitsRestart
	}
	if t.Repair != nil && !t.Repair.Incomplete && (t.AwaitsRestart || t.State == StateMissing) { // the answer of an older node
		uncounted = uncountedShards
	}
	fmt.Fprintf(tw, "drive\t%d of node %s, %s\n", t.Drive, nodeLabel(t.NodeName, t.Node), driveState)
	if t.Op != "" {
		state := "done"
		switch {
		case t.Running:
			state = "running"
		case t.Error != "":
			state = "failed: " + t.Error
		}
		fmt.Fprintf(tw, "%s\t%s\n", t.Op, state)
		if t.Op != DriveReplace { // formatting checks no shards
			fmt.Fprintf(tw, "shards\t%d checked, %s, %d unknown (shards already queued for repair are skipped)\n", t.Checked, t.bad(), t.Unknown)
		}
	}
	if t.Repair != nil {
		fmt.Fprintf(tw, "repair\t%s in the whole cluster%s\n", *t.Repair, uncounted)
	}
	if t.Note != "" {
		fmt.Fprintf(tw, "next\t%s\n", t.Note)
	}
	return tw.Flush()
}

// bad describes the shards that the task found missing or corrupt, and what has become of them.
func (t *DriveTask) bad() string {
	switch r := t.Repair; {
	case t.Bad == 0:
		return "0 missing or corrupt"
	case r != nil && r.Known && !r.Incomplete && r.Pending == 0 && r.Lost == 0:
		return fmt.Sprintf("%d repaired", t.Bad)
	}
	return fmt.Sprintf("%d found missing or corrupt and queued for repair", t.Bad)
}

func (a *api) drive(ctx context.Context, r *http.Request) (any, error) {
	q := r.URL.Query()
	id, err := strconv.ParseUint(q.Get("drive"), 10, 32)
	if err != nil || id == 0 {
		return nil, oerr.Errorf("admin.drive", oerr.InvalidArgument, "drive: invalid value %q; use the number of a drive", q.Get("drive"))
	}
	req := DriveRequest{Op: q.Get("op"), Drive: uint32(id), Path: q.Get("path"), AbandonShards: q.Get("abandon-shards") == "true"}
	switch {
	case r.Method == http.MethodGet:
		req.Op, req.Path = DriveStatus, ""
	case req.Op != DriveCheck && req.Op != DriveLift && req.Op != DriveReplace && req.Op != DriveFence:
		return nil, oerr.Errorf("admin.drive", oerr.InvalidArgument, "op: invalid value %q; use %s, %s, %s or %s", req.Op, DriveCheck, DriveLift, DriveReplace, DriveFence)
	}
	return a.node.Drive(ctx, req)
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

// DecodeDriveRequest reads what one node sends to another.
func DecodeDriveRequest(b []byte) (DriveRequest, error) {
	var r DriveRequest
	if err := json.Unmarshal(b, &r); err != nil {
		return r, oerr.E("admin.drive", oerr.InvalidArgument, err)
	}
	return r, nil
}
