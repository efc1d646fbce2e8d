package table

import (
	"cmp"
	"fmt"
	"io"
	"text/tabwriter"

	"objstore/admin"
)

// Upgrade prints the state of the upgrade, the next action and the nodes.
func Upgrade(w io.Writer, u *admin.Upgrade) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	state, next := u.Assess()
	fmt.Fprintf(tw, "%s\nNext: %s\n\nNODE\tNAME\tVERSION\tLEVELS\tFOLDERS\n", state, next)
	for _, n := range u.Nodes {
		if n.Error != "" {
			fmt.Fprintf(tw, "%d\t%s\t?\t?\t? (%s)\n", n.ID, n.Name, u.NodeNames().Annotate(n.Error))
			continue
		}
		fmt.Fprintf(tw, "%d\t%s\t%s\t%d-%d\t%d\n", n.ID, n.Name, cmp.Or(n.Version, "?"), n.OldestFormat, n.NewestFormat, n.FolderFormat)
	}
	return tw.Flush()
}
