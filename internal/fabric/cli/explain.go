package cli

import (
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
	"objstore/internal/fabric"
)

func newExplain(e Env) *cobra.Command {
	return &cobra.Command{
		Use:   "explain [CHECK]",
		Short: "list the checks, or explain one",
		Long:  help("List the checks, or show one check's data source, rule, meaning and fix for each driver family."),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usage(fmt.Errorf("explain: %d arguments given; give the name of one check", len(args)))
			}
			if len(args) == 0 {
				return failed(listChecks(e))
			}
			check, err := fabric.Find(parse.Trim(args[0]))
			if err != nil {
				return usage(err)
			}
			return failed(check.Explain(e.Out))
		},
	}
}

func listChecks(e Env) error {
	w := tabwriter.NewWriter(e.Out, 0, 0, 2, ' ', 0)
	for _, c := range fabric.Checks() {
		fmt.Fprintf(w, "%s\t%s\t%s\n", c.Layer, c.ID, c.Rule)
	}
	return w.Flush()
}
