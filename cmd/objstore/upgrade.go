package main

import (
	"context"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
)

func newAdminUpgrade(e env) *cobra.Command {
	c := newParent("upgrade", "show or finalize an upgrade", `
To upgrade from the last release, restart one node at a time with the new binary, then finalize. Until then the cluster
keeps its format level, and any node can go back to the previous binary.

From an older release, or below format level 5, stop all nodes and then start the new binary on each. Below level 5 the
cluster serves nothing until you finalize. If one of its nodes is lost for good, run objstore recover --lost instead.`)
	c.Example = `  objstore admin upgrade status
  objstore admin upgrade finalize --endpoint http://10.0.0.1:9001`
	const invalid = "2  invalid flags or missing credentials"
	c.AddCommand(
		newUpgradeCommand(e, (*admin.Client).UpgradeStatus, "status", "show the cluster's format level and each node's version", help(`
Show the cluster's format level and the next action. For each node, LEVELS is the range of format levels that its binary
supports, and FOLDERS is the level that a binary needs to open its data folders. In scripts, use --json: the upgrade is
finalized when format equals target.`,
			"0  the report was printed", "1  no node answered, or the request was refused", invalid)),
		newUpgradeCommand(e, (*admin.Client).FinalizeUpgrade, "finalize", "raise the cluster's format level; this cannot be undone", help(`
Raise the cluster's format level to the newest, which enables the features that need it. Every node must be running and
support that level. Afterwards the previous binary refuses the data folders, so no node can be rolled back.

A cluster at level 5 or above keeps serving, and one below it begins to. If the command is interrupted, run it again.`,
			"0  the cluster is at the newest level", "1  a node is down or not upgraded, or the request was refused", invalid)))
	return c
}

// upgradeCall is a method of admin.Client.
type upgradeCall func(*admin.Client, context.Context) (admin.Upgrade, error)

func newUpgradeCommand(e env, call upgradeCall, use, short, long string) *cobra.Command {
	o := &adminOptions{}
	c := &cobra.Command{Use: use, Short: short, Long: long, Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runUpgrade(c.Context(), e, o, call) }}
	o.register(c)
	return c
}

func runUpgrade(ctx context.Context, e env, o *adminOptions, call upgradeCall) error {
	u, err := o.ask(ctx, e, call)
	if err != nil {
		return err
	}
	return show(e.out, o.json, table.Upgrade, &u)
}
