package main

import (
	"context"

	"github.com/spf13/cobra"

	"objstore/admin"
)

func newAdminProfile(e env) *cobra.Command {
	o := &adminOptions{}
	c := &cobra.Command{
		Use:   "profile",
		Short: "show or change the erasure profile of new objects",
		Long: help(`
Show the default erasure profile, what it survives, and an estimate of how much data each profile has.`,
			"0  the report was printed", helpRefused, helpInvalid),
		Example: `  objstore admin profile --dir /mnt/drive1`,
		Args:    noArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return runProfile(c.Context(), e, o) },
	}
	o.register(c)
	c.AddCommand(newProfileSet(e))
	return c
}

func runProfile(ctx context.Context, e env, o *adminOptions) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	profiles, err := c.Profiles(ctx)
	if err != nil {
		return layoutError(err)
	}
	return show(e.out, o.json, &profiles)
}

func newProfileSet(e env) *cobra.Command {
	o := &layoutOptions{}
	c := &cobra.Command{
		Use:   "set K+M",
		Short: "change the erasure profile of new objects",
		Long: help(`
Store new objects as K data and M parity shards. The cluster needs K+M failure domains that are working and take data.
Existing objects keep their profile until they are rewritten. If the command is interrupted, run it again.`,
			"0  the profile is the default", helpRefused, helpInvalid),
		Example: `  objstore admin profile set 4+2 --dir /mnt/drive1`,
		Args:    oneArgument("a profile such as 4+2"),
		RunE: func(c *cobra.Command, args []string) error {
			return runLayout(c.Context(), e, o, admin.LayoutRequest{Op: admin.LayoutSetProfile, Profile: args[0]})
		},
	}
	o.register(c)
	return c
}
