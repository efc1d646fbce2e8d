package admin

import (
	"context"
	"net/url"
	"strconv"
	"strings"
)

// The operations of a LayoutRequest.
const (
	LayoutDrain          = "drain"           // move all data off the selection
	LayoutActivate       = "activate"        // give the selection its share of the data
	LayoutRemove         = "remove"          // permanently remove one empty node or drive
	LayoutMaintenanceOn  = "maintenance-on"  // suspend the automatic rebuild of the selected nodes
	LayoutMaintenanceOff = "maintenance-off" // allow it again
	LayoutPause          = "pause"           // stop all moves except rebuilds
	LayoutResume         = "resume"          // undo a pause, and allow balancing after a cancel
	LayoutCancel         = "cancel"          // end unfinished drains, and reverse unfinished moves except rebuilds
	LayoutSetProfile     = "set-profile"     // make Profile the default for new writes
	LayoutRetireProfile  = "retire-profile"  // re-encode the data of Profile to the default, and end Profile
	LayoutReopenProfile  = "reopen-profile"  // cancel the retirement of Profile
)

// Selection names nodes and drives.
type Selection struct {
	Nodes  []string // names or numbers
	Drives []uint32
}

// LayoutRequest asks for a change of where data belongs.
type LayoutRequest struct {
	Op string
	Selection
	AllNodes      bool   // maintenance: every member
	AbandonShards bool   // remove: also if unfinished moves still wait for the shards of a failed drive
	Profile       string // set-profile, retire-profile and reopen-profile: K+M

	AllowUnreadable bool // drain: also if some of the data cannot be read
}

// LayoutChange is the answer to a LayoutRequest.
type LayoutChange struct {
	Summary    string   `json:"summary"`
	Notes      []string `json:"notes,omitempty"`
	NextAction string   `json:"next_action,omitempty"`
	Drives     []uint32 `json:"drives,omitempty"`  // that were drained, activated or removed
	Profile    string   `json:"profile,omitempty"` // that is being retired
	// Rebalance is added by a command that has waited for the moves. It is the last status that the command saw.
	Rebalance *Rebalance `json:"rebalance,omitempty"`
}

func (s Selection) query() url.Values {
	q := url.Values{}
	if len(s.Nodes) > 0 {
		q.Set("nodes", strings.Join(s.Nodes, ","))
	}
	if len(s.Drives) > 0 {
		ids := make([]string, len(s.Drives))
		for i, id := range s.Drives {
			ids[i] = strconv.FormatUint(uint64(id), 10)
		}
		q.Set("drives", strings.Join(ids, ","))
	}
	return q
}

func (r *LayoutRequest) query() url.Values {
	q := r.Selection.query()
	q.Set("op", r.Op)
	if r.AllNodes {
		q.Set("all", "true")
	}
	if r.AbandonShards {
		q.Set("abandon-shards", "true")
	}
	if r.AllowUnreadable {
		q.Set("allow-unreadable", "true")
	}
	if r.Profile != "" {
		q.Set("profile", r.Profile)
	}
	return q
}

// signedQuery encodes q in the canonical form of a signature.
func signedQuery(q url.Values) string { return strings.ReplaceAll(q.Encode(), "+", "%20") }

// Rebalance returns the moves that are under way or due.
func (c *Client) Rebalance(ctx context.Context) (Rebalance, error) {
	var v Rebalance
	return v, c.call(ctx, "GET", "/v1/rebalance", "", &v)
}

// RebalancePlan returns what would move if the selection, which may be empty, were drained. It changes nothing.
func (c *Client) RebalancePlan(ctx context.Context, drain Selection) (RebalancePlan, error) {
	var v RebalancePlan
	return v, c.call(ctx, "GET", "/v1/rebalance/plan", signedQuery(drain.query()), &v)
}

// Profiles returns the erasure profiles in use.
func (c *Client) Profiles(ctx context.Context) (Profiles, error) {
	var v Profiles
	return v, c.call(ctx, "GET", "/v1/profiles", "", &v)
}

// ChangeLayout makes a change and returns before any data has moved.
func (c *Client) ChangeLayout(ctx context.Context, req LayoutRequest) (LayoutChange, error) {
	var v LayoutChange
	return v, c.call(ctx, "POST", "/v1/layout", signedQuery(req.query()), &v)
}
