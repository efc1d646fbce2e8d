package server

import (
	"context"
	"net/http"

	"objstore/admin"
)

// RetirementPlanner is an optional extension of Node.
type RetirementPlanner interface {
	// RetirementPlan previews LayoutRetireProfile, and refuses what that would refuse.
	RetirementPlan(ctx context.Context, profile string) (admin.RetirementPlan, error)
}

func (a *api) retirementPlanRoute() route {
	planner, served := a.node.(RetirementPlanner)
	plan := func(ctx context.Context, r *http.Request) (any, error) {
		return planner.RetirementPlan(ctx, r.URL.Query().Get("retire"))
	}
	return route{"GET /v1/profiles/plan", "admin:GetRebalance", unlogged, served, reserving(pageBytes, a.reply(plan))}
}
