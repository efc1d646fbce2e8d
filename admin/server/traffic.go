package server

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"

	"objstore/admin"
	"objstore/iam/policy"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// TrafficReporter reports the recent traffic of all nodes.
type TrafficReporter interface {
	// Traffic asks every node for its recent traffic. A node that does not answer in time has an Error. Callers may share
	// the result, and must not change it.
	Traffic(ctx context.Context) (admin.Traffic, error)
	// TopRequests leaves out the keys for which mayList returns false.
	TopRequests(ctx context.Context, mayList func(bucket string, id ident.ID, key string) bool) (admin.TopRequests, error)
}

func (a *api) traffic(ctx context.Context, r *http.Request) (any, error) {
	const op = "admin.traffic"
	value := cmp.Or(r.URL.Query().Get("peers"), "true")
	peers, err := strconv.ParseBool(value)
	if err != nil {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "peers: invalid value %q; use true or false", value)
	}
	t, err := a.node.Traffic(ctx)
	if !peers {
		t.Nodes = slices.Clone(t.Nodes)
		for i := range t.Nodes {
			t.Nodes[i].Peers = nil
		}
	}
	return t, err
}

func (a *api) topRequests(ctx context.Context, c *call) (any, error) {
	var budget policy.Budget
	return a.node.TopRequests(ctx, func(bucket string, id ident.ID, key string) bool {
		return c.caller.Permit.MayList(bucket, id, key, &budget)
	})
}
