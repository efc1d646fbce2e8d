package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"objstore/internal/oerr"
)

func newAdminTraffic(e env) *cobra.Command {
	o := &adminOptions{}
	c := &cobra.Command{
		Use:   "traffic",
		Short: "show recent throughput and latency, and whether RDMA carries the data",
		Long: help(`
Show the cluster's throughput, requests and latency over the last 20 seconds. With --json, show the last five minutes.

For each node, show the object data of its S3 clients, and the shard data that it wrote to and read from each other node,
by transport. If RDMA was not used or failed, show the reasons. RECENT counts the last five minutes.

A node that does not answer within a second is left out, with a warning.`,
			"0  the report was printed, even if some nodes are left out", helpRefused, helpInvalid),
		Example: `  objstore admin traffic --dir /mnt/drive1
  objstore admin traffic --endpoint http://10.0.0.1:9001 --json`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runAdminTraffic(c.Context(), e, o) },
	}
	o.register(c)
	return c
}

func runAdminTraffic(ctx context.Context, e env, o *adminOptions) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	traffic, err := c.Traffic(ctx)
	if oerr.Is(err, oerr.NotImplemented) {
		return fmt.Errorf("%w; that node runs an older objstore: upgrade it, or ask another node", err)
	} else if err != nil {
		return err
	}
	return show(e.out, o.json, &traffic)
}
