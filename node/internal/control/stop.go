package control

import (
	"context"
	"fmt"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
	"objstore/s3"
)

// MayStop answers the probe that asks whether this node can stop without failing a request through the others.
func (p *Probes) MayStop(ctx context.Context) error {
	return p.stop.ask(ctx, p.life, 3*probeTimeout, func(ctx context.Context) error {
		v, err := p.node.deps.Source.Sync(ctx)
		if err != nil {
			return because("the cluster's configuration has no quorum", err)
		}
		if err := p.node.mayStop(ctx, v, p.node.deps.Self); err != nil {
			return &s3.Unwell{Reason: err.Error()}
		}
		return nil
	})
}

// mayStop uses no saved survey, because another node may have stopped a moment ago.
func (s *Service) mayStop(ctx context.Context, v *cluster.View, nodes ...ident.Node) error {
	in := s.gatherData(ctx, v)
	in.Queues = askGroups(ctx, v, s.readQueue)
	return condition.New(in).MayStop(nodes...)
}

// stopWarning says why the selected nodes should not stop, or returns "". Other nodes in maintenance may stop at any time,
// so they count as stopping too.
func (s *Service) stopWarning(ctx context.Context, v *cluster.View, sel selection) string {
	var stopping []ident.Node
	for _, n := range members(v) {
		if n.Maintenance || slices.ContainsFunc(sel.nodes, func(selected *cluster.Node) bool { return selected.ID == n.ID }) {
			stopping = append(stopping, n.ID)
		}
	}
	err := s.mayStop(ctx, v, stopping...)
	if err == nil {
		return ""
	}
	subject := sel.name
	if len(stopping) > 1 {
		subject = fmt.Sprintf("the %d nodes in maintenance together", len(stopping))
	}
	return fmt.Sprintf("Warning: it is not safe to stop %s: %v. Before you stop a node, run objstore healthcheck --check stop on it.", subject, err)
}
