// Package rdma is the console's section that shows whether RDMA carries the data, and if not, why.
//
//	node.go      the answers of the admin API, by node
//	path.go      the transport from one node to another
//	verdict.go   what both verdicts share; internode.go and clients.go decide them
//	summary.go   both verdicts in one, for the overview
//	matrix.go    transport and throughput between all nodes
//	events.go    fallbacks, declines and failures; reasons.go explains them
//	ports.go     the table of ports
//	check.go     the page of pfc-check
//
// Above 16 nodes, the matrix shows blocks of nodes. Emulated devices are marked. The check page shows
// up to 100 findings, and keeps only the latest check that it ran, in memory.
package rdma

import (
	"embed"
	"sync"

	"objstore/admin"
	"objstore/console/internal/ui"
)

//go:embed *.html *.css
var files embed.FS

// Section returns the section's pages.
func Section() ui.Section {
	checks := &checker{}
	return ui.Section{Name: "rdma", Title: "RDMA", Path: ui.URL("rdma"), Action: "admin:GetInfo", Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/rdma", Handle: showTransport},
		{Pattern: "GET /console/rdma/check", Handle: checks.show},
		{Pattern: "POST /console/rdma/check", Handle: checks.run},
	}}
}

// transportPage is the data of rdma.html.
type transportPage struct {
	PollSeconds  int
	TrafficError string // why the traffic of some or all nodes is unknown
	Verdicts     []verdict
	Doubts       limited[doubt]
	Matrix       matrix
	Paths        limited[pathGroup]
	Events       []event
	Ports        limited[port]
}

func showTransport(c *ui.Call) error {
	var traffic admin.Traffic
	var trafficErr error
	var calls sync.WaitGroup
	allowed := c.Viewer.Can("admin:GetTraffic", "", "") // a refusal at every refresh would flood the audit log
	if allowed {
		calls.Go(func() { traffic, trafficErr = c.Admin().Traffic(c.R.Context()) })
	}
	info, err := c.Admin().Info(c.R.Context())
	calls.Wait()
	if err != nil {
		return err
	}
	page := newTransportPage(joinNodes(info, traffic), c.Query("rows"), c.Query("columns"))
	if !allowed {
		page.TrafficError = "Traffic is unknown: you need the permission admin:GetTraffic."
	} else if trafficErr != nil {
		page.TrafficError = "Traffic is unknown: " + c.Message(trafficErr)
	}
	return c.Render("rdma.html", "RDMA", page)
}

func newTransportPage(nodes []*node, rows, columns string) transportPage {
	paths, events := groupPaths(nodes), countEvents(nodes)
	return transportPage{
		PollSeconds:  2 + len(nodes)/16, // the answers grow with the square of the number of nodes
		TrafficError: missingTraffic(nodes),
		Verdicts:     []verdict{internodeVerdict(nodes, paths, events), clientVerdict(nodes, events)},
		Doubts:       limit(fabricDoubts(nodes), 3),
		Matrix:       newMatrix(nodes, rows, columns),
		Paths:        limit(paths, 20),
		Events:       events,
		Ports:        limit(listPorts(nodes), 48),
	}
}
