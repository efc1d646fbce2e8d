package server

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"

	"objstore/admin"
	"objstore/internal/oerr"
)

// TrafficReporter is an optional extension of Node. It serves GET /v1/traffic.
type TrafficReporter interface {
	// Traffic asks every node for its recent traffic. A node that does not answer in time has an Error. Callers may share
	// the result, and must not change it.
	Traffic(ctx context.Context) (admin.Traffic, error)
}

func (a *api) traffic(ctx context.Context, r *http.Request) (any, error) {
	const op = "admin.traffic"
	value := cmp.Or(r.URL.Query().Get("peers"), "true")
	peers, err := strconv.ParseBool(value)
	if err != nil {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "peers: invalid value %q; use true or false", value)
	}
	t, err := a.reporter.Traffic(ctx)
	if !peers {
		t.Nodes = slices.Clone(t.Nodes)
		for i := range t.Nodes {
			t.Nodes[i].Peers = nil
		}
	}
	return t, err
}
