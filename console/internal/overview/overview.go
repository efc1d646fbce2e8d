// Package overview is the console's first page: health, capacity, traffic, data movement, nodes and drives. It changes nothing.
//
//	overview.go   asks the admin API, and assembles the page
//	health.go     the status and the node's findings
//	tiles.go      the row of key figures
//	capacity.go   raw space
//	moves.go      repairs, rebuilds, drains and balancing
//	backlogs.go   the pages of replication and notification backlogs
//	traffic.go    which charts there are
//	chart.go      their axes and lines
//	hardware.go   the tables of nodes and drives
//	racks.go      a large cluster's summary by rack and node
//
// The page refreshes every 2 s, and less often from 48 nodes on. A refresh can take 7 s while nodes
// hang. If its own node stops answering, the page dims and shows the time of its last update. A drive
// that does not answer counts in the raw capacity, but neither as used nor as free. The RDMA tile
// repeats the more urgent of the RDMA page's verdicts.
package overview

import (
	"context"
	"embed"
	"net/http"
	"net/url"
	"time"

	"objstore/admin"
	"objstore/console/internal/ui"
)

//go:embed *.html *.css
var files embed.FS

const (
	infoTimeout   = 15 * time.Second // Info itself gives up on silent nodes and groups after 6 s
	detailTimeout = 3 * time.Second  // for each answer that the page can do without
)

// The CSS classes of states.
const (
	good    = "good"
	warning = "warning"
	bad     = "bad"
	unknown = "unknown"
	neutral = "info"
)

// Section returns the section's pages.
func Section() ui.Section {
	return ui.Section{Name: "overview", Title: "Overview", Path: ui.URL("overview"), Action: "admin:GetInfo", Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/overview", Handle: show},
		{Pattern: "GET /console/backlogs", Handle: showBacklogs},
		{Pattern: "GET /console/backlogs/failed", Handle: showFailures},
	}}
}

// answers is what the admin API said. A problem says why an answer is nil.
type answers struct {
	info      *admin.Info
	traffic   *admin.Traffic
	rebalance *admin.Rebalance // also nil if nothing has to move

	infoProblem, trafficProblem, rebalanceProblem string
}

// page is the data of overview.html.
type page struct {
	PollSeconds int
	Health      health
	Tiles       []tile
	Moves       *moves
	Backlogs    *admin.BacklogSummary
	Traffic     traffic
	Hardware    *hardware
}

func show(c *ui.Call) error {
	var a answers
	var err error
	client := c.Admin()
	if a.info, err = ask(c, infoTimeout, client.Info); err != nil && ui.StatusOf(err) == http.StatusForbidden {
		return err
	}
	a.infoProblem = explain(c, err)
	getTraffic := client.TrafficWithoutPeers
	if a.info != nil && len(a.info.RDMA) > 0 { // only the RDMA tile needs the traffic of every pair of nodes
		getTraffic = client.Traffic
	}
	a.traffic, a.trafficProblem = askDetail(c, "admin:GetTraffic", getTraffic)
	switch {
	case a.info == nil || !hasDataToMove(a.info):
	case a.info.Repair.Known:
		a.rebalance, a.rebalanceProblem = askDetail(c, "admin:GetRebalance", client.Rebalance)
	default: // the call would wait for the same group
		a.rebalanceProblem = "A metadata group did not answer."
	}
	return c.Render("overview.html", "Overview", newPage(a, c.R.URL.Query()))
}

func ask[T any](c *ui.Call, timeout time.Duration, call func(context.Context) (T, error)) (*T, error) {
	ctx, cancel := context.WithTimeout(c.R.Context(), timeout)
	defer cancel()
	answer, err := call(ctx)
	if err != nil {
		return nil, err
	}
	return &answer, nil
}

// askDetail checks the permission first, because a refusal at every refresh would flood the audit log.
func askDetail[T any](c *ui.Call, action string, call func(context.Context) (T, error)) (answer *T, problem string) {
	if !c.Viewer.Can(action, "", "") {
		return nil, "You need the permission " + action + "."
	}
	answer, err := ask(c, detailTimeout, call)
	return answer, explain(c, err)
}

func explain(c *ui.Call, err error) string {
	if err == nil {
		return ""
	}
	return sentence(c.Message(err))
}

func newPage(a answers, query url.Values) page {
	p := page{PollSeconds: pollSeconds(a.info), Traffic: newTraffic(a.traffic, a.trafficProblem)}
	if a.info == nil {
		p.Health = unreadableHealth(a.infoProblem)
		return p
	}
	p.Health = newHealth(a.info)
	p.Tiles = newTiles(a.info, a.traffic)
	p.Moves = newMoves(a.info, a.rebalance, a.rebalanceProblem)
	p.Backlogs = a.info.Backlogs
	p.Hardware = newHardware(a.info, query)
	return p
}

// pollSeconds slows the refresh on a large cluster. Each one calls every node and metadata group, which took 6.5 ms of CPU in
// all on four nodes. The longest interval is that at which the cluster assesses itself for its metrics.
func pollSeconds(info *admin.Info) int {
	const fastest, slowest, nodesPerSecond = 2, 10, 16
	if info == nil {
		return fastest
	}
	return min(max(fastest, len(info.Nodes)/nodesPerSecond), slowest)
}
