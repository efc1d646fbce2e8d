package server

import (
	"context"
	"net/http"
	"strconv"

	"objstore/admin"
	"objstore/internal/oerr"
)

// NodeReporter collects what objstore diagnose needs.
type NodeReporter interface {
	// NodeReport asks one member for its report.
	NodeReport(ctx context.Context, node uint32) (admin.NodeReport, error)
}

func (a *api) nodeReport(ctx context.Context, r *http.Request) (any, error) {
	text := r.URL.Query().Get("node")
	node, err := strconv.ParseUint(text, 10, 32)
	if err != nil || node == 0 {
		return nil, oerr.Errorf("admin.node", oerr.InvalidArgument, "node: invalid value %q; use the number of a node", text)
	}
	return a.node.NodeReport(ctx, uint32(node))
}
