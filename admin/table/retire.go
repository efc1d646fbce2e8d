package table

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"objstore/admin"
	"objstore/admin/internal/display"
)

// RetirementPlan prints the sizes, the resulting protection and the warnings.
func RetirementPlan(w io.Writer, p *admin.RetirementPlan) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "The data of profile %s would be re-encoded to %s. This command has changed nothing.\n\n", p.Profile, p.Target)
	if p.Known {
		fmt.Fprintf(tw, "data\t%s\nspace needed\t%s\nspace released\t%s\n", display.Size(p.Bytes), display.Size(p.NeededBytes), display.Size(p.ReleasedBytes))
	} else {
		fmt.Fprintln(tw, "data\tnot counted yet; run the command again later")
	}
	fmt.Fprintf(tw, "\nAfterwards:\n%s%s\n", usableLine(p.UsableAfter, "Usable space"), strings.Join(p.Survives, "\n"))
	for _, warning := range p.Warnings {
		fmt.Fprintf(tw, "Warning: %s\n", warning)
	}
	return tw.Flush()
}
