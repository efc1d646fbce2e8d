package main

import (
	"context"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/internal/config"
)

func newAdminConfig(e env) *cobra.Command {
	o := &adminOptions{}
	c := &cobra.Command{
		Use:   "config",
		Short: "show the settings of a running node",
		Long: help(`
Show the settings with which a node is running. A star marks values that differ from the default, and (derived) those that
the node chose for its machine. Secrets are hidden.

Each node has its own settings, and the first node that answers reports them. To choose the node, give only its address
as --endpoint. To check this shell's settings before a start, use objstore config instead.`,
			"0  success", helpNoAnswer, helpBadFlags),
		Example: `  objstore admin config
  objstore admin config --endpoint http://10.0.0.2:9001 --json`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runAdminConfig(c.Context(), e, o) },
	}
	o.register(c)
	return c
}

func runAdminConfig(ctx context.Context, e env, o *adminOptions) error {
	rows, err := o.ask(ctx, e, (*admin.Client).Settings)
	if err != nil {
		return err
	}
	if o.json {
		return writeJSON(e.out, rows)
	}
	return config.WriteRows(e.out, rows)
}
