package server

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"objstore/admin"
	"objstore/internal/oerr"
)

// Scaler shows and changes where data belongs.
type Scaler interface {
	// Rebalance reports the moves that are under way or due.
	Rebalance(ctx context.Context) (admin.Rebalance, error)
	// RebalancePlan reports what would move if the selection, which may be empty, were drained. It changes nothing.
	RebalancePlan(ctx context.Context, drain admin.Selection) (admin.RebalancePlan, error)
	// Profiles reports the erasure profiles in use.
	Profiles(ctx context.Context) (admin.Profiles, error)
	// RetirementPlan previews LayoutRetireProfile, and refuses what that would refuse.
	RetirementPlan(ctx context.Context, profile string) (admin.RetirementPlan, error)
	// ChangeLayout makes a change and returns before any data has moved. Every change may be repeated. An unsafe
	// change is refused with PreconditionFailed.
	ChangeLayout(ctx context.Context, req admin.LayoutRequest) (admin.LayoutChange, error)
}

func parseLayoutRequest(q url.Values) (admin.LayoutRequest, error) {
	list := func(name string) []string {
		return strings.FieldsFunc(q.Get(name), func(r rune) bool { return r == ',' })
	}
	req := admin.LayoutRequest{Op: q.Get("op"), Profile: q.Get("profile"), AllNodes: q.Get("all") == "true", AbandonShards: q.Get("abandon-shards") == "true"}
	req.Nodes, req.AllowUnreadable = list("nodes"), q.Get("allow-unreadable") == "true"
	for _, text := range list("drives") {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return req, oerr.Errorf("admin.layout", oerr.InvalidArgument, "drives: invalid value %q; use the number of a drive", text)
		}
		req.Drives = append(req.Drives, uint32(id))
	}
	return req, nil
}

func (a *api) rebalancePlan(ctx context.Context, r *http.Request) (any, error) {
	req, err := parseLayoutRequest(r.URL.Query())
	if err != nil {
		return nil, err
	}
	return a.node.RebalancePlan(ctx, req.Selection)
}

func (a *api) retirementPlan(ctx context.Context, r *http.Request) (any, error) {
	return a.node.RetirementPlan(ctx, r.URL.Query().Get("retire"))
}

func (a *api) changeLayout(ctx context.Context, r *http.Request) (any, error) {
	req, err := parseLayoutRequest(r.URL.Query())
	if err != nil {
		return nil, err
	}
	return a.node.ChangeLayout(ctx, req)
}
