package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// maxNodesWithLists is the most nodes whose rows leave room for the lists of callers and slow requests.
const maxNodesWithLists = 16

func newAdminTraffic(e env) *cobra.Command {
	o, verbose := &adminOptions{}, false
	c := &cobra.Command{
		Use:   "traffic",
		Short: "show recent throughput, the busiest callers and the slowest requests",
		Long: help(`
Show the cluster's throughput, requests and latency over the last 20 seconds. With --json, show the last five minutes.

For each node, show the object data of its S3 clients, and the shard data that it wrote to and read from other nodes,
by transport. If RDMA was not used or failed, show the reasons. RECENT counts the last five minutes. A warning names
each pair of nodes that uses TCP while other pairs use RDMA.

Then show the busiest users, buckets and clients of the last minute, and the slowest requests of the last 15 minutes.
SLOT is a request's wait for a request slot or for memory, CLIENT its wait for the client, and CLUSTER the rest.
An object's name is shown only if you may list it (s3:ListBucket).

With more than 16 nodes, only the newest samples and the top of each list are shown, unless you pass --verbose.
A node that does not answer within a second is left out, with a warning.`,
			"0  the report was printed, even if some nodes or lists are left out", helpRefused, helpInvalid),
		Example: `  objstore admin traffic
  objstore admin traffic --endpoint http://10.0.0.1:9001 --json`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runAdminTraffic(c.Context(), e, o, verbose) },
	}
	o.register(c)
	parse.BoolVar(c.Flags(), &verbose, "verbose", false, "list every pair of nodes and each node's reasons, and shorten no list")
	return c
}

func runAdminTraffic(ctx context.Context, e env, o *adminOptions, verbose bool) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	traffic, err := c.Traffic(ctx)
	if err != nil {
		return err
	}
	report := trafficReport{Traffic: traffic, verbose: verbose}
	if top, err := c.TopRequests(ctx); err != nil {
		report.TopError = oerr.Message(err)
	} else {
		report.Top = &top
	}
	return show(e.out, o.json, writeTrafficReport, &report)
}

// trafficReport is the output of admin traffic.
type trafficReport struct {
	admin.Traffic
	Top      *admin.TopRequests `json:"top,omitempty"`
	TopError string             `json:"top_error,omitempty"` // why Top is missing

	verbose bool
}

// writeTrafficReport prints the lists last, where a large cluster's many rows do not scroll them away.
func writeTrafficReport(w io.Writer, r *trafficReport) error {
	write := table.Traffic
	if r.verbose {
		write = table.VerboseTraffic
	}
	if err := write(w, &r.Traffic); err != nil {
		return err
	}
	if r.Top != nil && !r.verbose && len(r.Nodes) > maxNodesWithLists {
		return table.TopSummary(w, r.Top)
	}
	fmt.Fprintln(w)
	if r.Top == nil {
		_, err := fmt.Fprintf(w, "warning: the busiest callers and slowest requests are unknown: %s\n", r.TopError)
		return err
	}
	return table.TopRequests(w, r.Top)
}
