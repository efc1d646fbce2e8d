package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
)

func newAdminProfile(e env) *cobra.Command {
	o := &adminOptions{}
	c := &cobra.Command{
		Use:   "profile",
		Short: "show, change or retire erasure profiles",
		Long: help(`
Show the default erasure profile, what it survives, and an estimate of how much data each profile has.`,
			"0  the report was printed", helpRefused, helpInvalid),
		Example: `  objstore admin profile`,
		Args:    noArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return runProfile(c.Context(), e, o) },
	}
	o.register(c)
	c.AddCommand(newProfileSet(e), newProfileRetire(e))
	return c
}

func runProfile(ctx context.Context, e env, o *adminOptions) error {
	profiles, err := o.ask(ctx, e, (*admin.Client).Profiles)
	if err != nil {
		return layoutError(err)
	}
	return show(e.out, o.json, table.Profiles, &profiles)
}

func newProfileSet(e env) *cobra.Command {
	o := &layoutOptions{}
	c := &cobra.Command{
		Use:   "set K+M",
		Short: "change the erasure profile of new objects",
		Long: help(`
Store new objects as K data and M parity shards. The cluster needs K+M failure domains that are working and take data.
Existing objects keep their profile until admin profile retire. If the command is interrupted, run it again.`,
			"0  the profile is the default", helpRefused, helpInvalid),
		Example: `  objstore admin profile set 4+2`,
		Args:    oneArgument("a profile such as 4+2"),
		RunE: func(c *cobra.Command, args []string) error {
			return runLayout(c.Context(), e, o, admin.LayoutRequest{Op: admin.LayoutSetProfile, Profile: args[0]})
		},
	}
	o.register(c)
	return c
}

// retireOptions are the flags of objstore admin profile retire.
type retireOptions struct {
	layoutOptions
	dryRun, cancel bool
}

func newProfileRetire(e env) *cobra.Command {
	o := &retireOptions{}
	c := &cobra.Command{
		Use:   "retire K+M",
		Short: "re-encode the objects of an older profile to the default one",
		Long: help(`
Re-encode all data that has profile K+M to the default profile, while the cluster keeps serving. This includes noncurrent
versions and open uploads. Version IDs, times, ETags and locks stay the same, and no encryption key is needed. Afterwards,
the old profile no longer limits which nodes can fail or leave.

To pause and continue the work, run admin rebalance pause and admin rebalance resume. admin profile shows the progress.
The command may be repeated, for example to add --wait. Ctrl-C stops only the watching.`,
			"0  success; with --wait, the profile is retired", helpRefused, helpInvalid, helpUnfinished, helpInterrupted),
		Example: `  objstore admin profile retire 1+0 --dry-run
  objstore admin profile retire 1+0 --wait`,
		Args: oneArgument("a profile from objstore admin profile, such as 1+0"),
		RunE: func(c *cobra.Command, args []string) error { return runProfileRetire(c.Context(), e, o, args[0]) },
	}
	o.register(c)
	o.registerWait(c, false, "wait until the profile is retired")
	parse.BoolVar(c.Flags(), &o.dryRun, "dry-run", false, "only show the data, the space needed and the resulting protection")
	parse.BoolVar(c.Flags(), &o.cancel, "cancel", false, "end the retirement; what is already re-encoded keeps its new profile")
	return c
}

func runProfileRetire(ctx context.Context, e env, o *retireOptions, profile string) error {
	switch {
	case o.cancel && (o.dryRun || o.wait):
		return usage(errors.New("--cancel takes effect at once: use it without --dry-run and --wait"))
	case o.cancel:
		return runLayout(ctx, e, &o.layoutOptions, admin.LayoutRequest{Op: admin.LayoutReopenProfile, Profile: profile})
	case !o.dryRun:
		return runLayout(ctx, e, &o.layoutOptions, admin.LayoutRequest{Op: admin.LayoutRetireProfile, Profile: profile})
	}
	c, err := o.client(e)
	if err != nil {
		return err
	}
	plan, err := c.RetirementPlan(ctx, profile)
	if err != nil {
		return layoutError(err)
	}
	return show(e.out, o.json, table.RetirementPlan, &plan)
}
