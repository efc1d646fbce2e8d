package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/admin/watch"
	"objstore/internal/base/parse"
)

func newAdminRebalance(e env) *cobra.Command {
	c := newParent("rebalance", "show, pause, resume or cancel the movement of data", `
The cluster moves data by itself: to rebuild a failed drive, to drain a drive, and to balance the drives after growth. A
move gives one slot of a placement group to another drive.`)
	c.AddCommand(newRebalanceStatus(e), newRebalancePlan(e),
		newRebalanceChange(e, admin.LayoutPause, "stop all moves except rebuilds", `
Stop drain and balance moves, and the re-encoding of admin profile retire, until admin rebalance resume.
All data stays readable. Rebuilds are never paused.`),
		newRebalanceChange(e, admin.LayoutResume, "continue after a pause or a cancel", `
Continue paused moves, and turn balancing on again after a cancel. A cancelled drain does not start again.`),
		newRebalanceChange(e, admin.LayoutCancel, "end unfinished drains and balancing", `
End the drains that have not finished, and move the shards of unfinished drain and balance moves back. If the cluster was
balancing, that stays off until admin rebalance resume. A cancel also ends a pause. Rebuilds are never cancelled.`))
	return c
}

func newRebalanceChange(e env, op, short, text string) *cobra.Command {
	o := &layoutOptions{}
	c := &cobra.Command{Use: op, Short: short, Long: help(text, "0  success", helpRefused, helpInvalid), Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			return runLayout(c.Context(), e, o, admin.LayoutRequest{Op: op})
		}}
	o.register(c)
	return c
}

func newRebalanceStatus(e env) *cobra.Command {
	o := &layoutOptions{}
	c := &cobra.Command{
		Use:   "status",
		Short: "show the progress of rebuilds, drains and balancing",
		Long: help(`
Show what is moving, the rate and the ETA, and what holds it up. The first line gives the state, and the second the next
action. Sizes are estimates.

  IDLE     no move or retirement is unfinished or due, and draining drives hold no metadata replica
  MOVING   moves are under way or about to start
  WAITING  for a drive that is down to return or be rebuilt, or for stalled moves to advance
  PAUSED   the remaining work waits for admin rebalance resume
  BLOCKED  the remaining work needs you; the report says why

With --wait, show progress until the state is IDLE. Ctrl-C stops only the watching. In scripts, use --wait and the exit
status, or --json and test state.`,
			"0  the report was printed; with --wait, the state is IDLE", helpRefused, helpInvalid, helpUnfinished, helpInterrupted),
		Example: `  objstore admin rebalance status
  objstore admin rebalance status --wait --timeout 2h --json`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runRebalanceStatus(c.Context(), e, o) },
	}
	o.register(c)
	o.registerWait(c, false, "wait until all moves have finished")
	return c
}

func runRebalanceStatus(ctx context.Context, e env, o *layoutOptions) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	if !o.wait {
		status, err := c.Rebalance(ctx)
		if err != nil {
			return layoutError(err)
		}
		return show(e.out, o.json, table.Rebalance, &status)
	}
	last, err := o.follow(ctx, e, c, watch.Idle)
	if last == nil || (errors.Is(err, watch.ErrInterrupted) && !o.json) {
		return layoutError(err)
	}
	return errors.Join(layoutError(err), show(e.out, o.json, table.Rebalance, last))
}

// planOptions are the flags of objstore admin rebalance plan.
type planOptions struct {
	adminOptions
	nodes, drives []string
}

func newRebalancePlan(e env) *cobra.Command {
	o := &planOptions{}
	c := &cobra.Command{
		Use:   "plan",
		Short: "show what would move, and each drive's share",
		Long: help(`
Show what would move and why, also while moves are paused or cancelled. For each drive, SLOTS is the number of placement
group slots that it holds, PLANNED the number after the moves, and IDEAL its share by capacity. Sizes are estimates.
This command changes nothing.`,
			"0  the plan was printed", helpRefused, helpInvalid, "3  the previewed drain would be refused"),
		Example: `  objstore admin rebalance plan
  objstore admin rebalance plan --drain n5`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runRebalancePlan(c.Context(), e, o) },
	}
	o.register(c)
	parse.RepeatedVar(c.Flags(), &o.nodes, "drain", parse.Name, "preview the drain of this `node`; may be repeated")
	parse.RepeatedVar(c.Flags(), &o.drives, "drain-drive", parse.Name, "preview the drain of this `drive`; may be repeated")
	return c
}

func runRebalancePlan(ctx context.Context, e env, o *planOptions) error {
	drain, err := selectDrives(o.drives)
	if err != nil {
		return err
	}
	drain.Nodes = o.nodes
	c, err := o.client(e)
	if err != nil {
		return err
	}
	plan, err := c.RebalancePlan(ctx, drain)
	if err != nil {
		return layoutError(err)
	}
	if err := show(e.out, o.json, table.RebalancePlan, &plan); err != nil || plan.Refusal == "" {
		return err
	}
	return &exitError{exitUnfinished, errors.New("the drain would be refused")}
}
