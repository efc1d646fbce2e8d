package main

import (
	"io"
	"slices"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/cluster"
)

func newNodeList(e env) *cobra.Command {
	return newListCommand(e, "node", `
List the nodes with their state, addresses and version, as admin info does. LEADS counts the metadata groups that a node
leads. The version is ? if the node did not answer.`,
		table.Nodes, func(i *admin.Info) []admin.NodeInfo { return i.Nodes })
}

func newDriveList(e env) *cobra.Command {
	removed := func(d admin.DriveInfo) bool { return d.State == cluster.DriveRemoved.String() }
	return newListCommand(e, "drive", `
List the drives with their node, state, space and path, as admin info does. A figure is ? if it could not be read.
Removed drives are left out.`,
		table.Drives, func(i *admin.Info) []admin.DriveInfo { return slices.DeleteFunc(i.Drives, removed) })
}

// newListCommand returns a command that prints one table of admin info, or its rows as a JSON array.
func newListCommand[T any](e env, noun, long string, write func(io.Writer, *admin.Info) error, rows func(*admin.Info) []T) *cobra.Command {
	o := &adminOptions{}
	c := &cobra.Command{
		Use:     "list",
		Short:   "list the " + noun + "s",
		Long:    help(long, "0  the list was printed, whatever the health", helpNoAnswer, helpBadFlags),
		Example: "  objstore admin " + noun + " list",
		Args:    noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			info, err := o.ask(c.Context(), e, (*admin.Client).Info)
			if err != nil {
				return err
			}
			if o.json {
				return writeJSON(e.out, append([]T{}, rows(&info)...)) // never null
			}
			return write(e.out, &info)
		},
	}
	o.register(c)
	return c
}
