package server

import (
	"context"
	"net/http"
	"strconv"

	"objstore/admin"
	"objstore/internal/oerr"
)

// NodeReporter is an optional extension of Node. It serves GET /v1/node.
type NodeReporter interface {
	// NodeReport asks one member for its report. The error is NotImplemented if that member runs an older version.
	NodeReport(ctx context.Context, node uint32) (admin.NodeReport, error)
}

// nodeReportRoute is the row of GET /v1/node in the route table.
func (a *api) nodeReportRoute() route {
	reporter, served := a.node.(NodeReporter)
	return route{"GET /v1/node", "admin:GetNodeReport", unlogged, served, a.reply(func(ctx context.Context, r *http.Request) (any, error) {
		text := r.URL.Query().Get("node")
		node, err := strconv.ParseUint(text, 10, 32)
		if err != nil || node == 0 {
			return nil, oerr.Errorf("admin.node", oerr.InvalidArgument, "node: invalid value %q; use the number of a node", text)
		}
		return reporter.NodeReport(ctx, uint32(node))
	})}
}
