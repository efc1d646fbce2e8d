package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
)

func newDevAdd(e env) *cobra.Command {
	var dir, driveOn string
	c := &cobra.Command{
		Use:   "add",
		Short: "add a node, or a drive, to the running cluster",
		Long: help(`
Add a node to the dev cluster running in --dir, and wait until it is ready. It gets the next name and the next ports. With
--drive-on, add a drive to that node instead. Data then moves to it automatically, and it is still there after a restart.

To shrink the cluster, use objstore admin node drain and remove. The dev cluster stops a removed node and does not start it again.`,
			"0  success", "1  no cluster is running there, or the node or drive could not be added", "2  invalid flags or arguments"),
		Example: `  objstore dev add
  objstore dev add --drive-on n2`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			var added string
			if c.Flags().Changed("drive-on") {
				n, err := devcluster.AddDrive(c.Context(), dir, driveOn)
				if err != nil {
					return err
				}
				added = fmt.Sprintf("%s has a new drive: %s", n.Name, n.Data[len(n.Data)-1])
			} else {
				n, err := devcluster.AddNode(c.Context(), dir)
				if err != nil {
					return err
				}
				added = fmt.Sprintf("%s is ready: S3 %s  admin %s  pid %d", n.Name, n.S3, n.Admin, n.PID)
			}
			_, err := fmt.Fprintf(e.out, "%s\nNext: objstore admin rebalance status --dir %s\n", added, shellword.Quote(dir))
			return err
		},
	}
	parse.Var(c.Flags(), &dir, "dir", devDir, parse.Path, "`folder` of the running dev cluster")
	parse.Var(c.Flags(), &driveOn, "drive-on", "", parse.Name, "add a drive to the node with this `name`")
	return c
}
