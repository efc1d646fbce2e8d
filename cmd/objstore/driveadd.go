package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

type driveAddOptions struct {
	adminOptions
	path string
}

func newDriveAdd(e env) *cobra.Command {
	o := &driveAddOptions{}
	c := &cobra.Command{
		Use:   "add NODE",
		Short: "add an empty folder to a running node as a new drive",
		Long: help(`
Format the empty folder --path on NODE as a new drive. NODE is a name or number from objstore admin info. The node must be
running and needs no restart. The drive then gets its share of the data automatically.

Mount the drive first. A folder that /etc/fstab lists, but that is not mounted, is refused. So is a folder on the same
device as another drive of the node, unless the node runs with --allow-shared-device. Add the folder to the node's command
line too, before or afterwards. Until then the node finds it through a record on its other drives.

If the command is interrupted, repeat it.`,
			"0  the drive was added, now or by an earlier run", "1  a node did not answer, or the request was refused",
			"2  invalid flags or arguments, missing credentials, or a folder that cannot be used"),
		Example: `  objstore admin drive add n2 --path /mnt/drive3`,
		Args:    oneArgument("a node's name from objstore admin info"),
		RunE: func(c *cobra.Command, args []string) error {
			return runDriveAdd(c.Context(), e, o, parse.Trim(args[0]))
		},
	}
	o.register(c)
	parse.Var(c.Flags(), &o.path, "path", "", parse.RemotePath, "empty `folder` on the node, as an absolute path")
	return c
}

func runDriveAdd(ctx context.Context, e env, o *driveAddOptions, node string) error {
	if o.path == "" {
		return usage(errors.New("--path is required: give an empty folder on the node"))
	}
	c, err := o.client(e)
	if err != nil {
		return err
	}
	added, err := c.AddDrive(ctx, admin.AddDriveRequest{Node: node, Path: o.path})
	if err == nil {
		return show(e.out, o.json, table.AddedDrive, &added)
	}
	plain := errors.New(oerr.StripOps(oerr.Message(err)))
	if oerr.Is(err, oerr.InvalidArgument) {
		return usage(plain)
	}
	return plain
}
