package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// What a measurement has unless it is told otherwise.
const (
	speedSize     = "4MiB"
	speedDuration = 2 * time.Second
)

// exitNotAsAsked is the status when something was measured, but not everything as it was asked for.
const exitNotAsAsked = 3

func newAdminSpeedtest(e env) *cobra.Command {
	c := newParent("speedtest", "measure the speed of cluster components",
		"Measure the speed of components of a running cluster.")
	c.AddCommand(newSpeedtestNet(e))
	return c
}

// speedOptions are the flags of objstore admin speedtest net.
type speedOptions struct {
	adminOptions
	transport string
	duration  time.Duration
	bytes     int64
}

func newSpeedtestNet(e env) *cobra.Command {
	o := &speedOptions{}
	c := &cobra.Command{
		Use:   "net",
		Short: "measure shard transport between every pair of nodes",
		Long: help(`
Write and read shards between every pair of nodes, one pair at a time and in both directions. The test uses the same
connections as real shards and shares the links with other cluster traffic. It copies from memory to memory and stores nothing.

CARRIED BY shows the transport actually used. Without --transport, it is chosen as for a real shard of this size
(OBJ_RDMA_MIN_SIZE). With --transport, any bytes that fell back to another transport are shown and the exit status is 3.
To choose OBJ_RDMA_MIN_SIZE, find the smallest --size at which rdma is faster than tcp.`,
			"0  every pair was measured", "1  no node answered, or there is only one", "2  invalid flags or missing credentials", "3  a pair could not be measured, or did not use the requested transport"),
		Example: `  objstore admin speedtest net --transport rdma --size 1MiB`,
		Args:    noArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return runSpeedtestNet(c.Context(), e, o) },
	}
	o.register(c)
	parse.Var(c.Flags(), &o.transport, "transport", "", parse.Choice("tcp", "rdma"), "tcp or rdma (default: as for a real shard of this size)")
	parse.Var(c.Flags(), &o.bytes, "size", speedSize, parse.SizeIn(4<<10, 64<<20, 4<<10), "`size` of each shard, 4KiB to 64MiB in steps of 4KiB")
	parse.DurationVar(c.Flags(), &o.duration, "duration", speedDuration, "`time` to measure each pair in each direction, 100ms to 15s")
	return c
}

func runSpeedtestNet(ctx context.Context, e env, o *speedOptions) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	info, err := c.Info(ctx)
	if err != nil {
		return err
	}
	if len(info.Nodes) < 2 {
		return errors.New("the cluster has only one node, so there is no link to measure; to measure S3, use objstore bench")
	}
	names := info.NodeNames()
	report := admin.SpeedReport{Results: []admin.SpeedResult{}}
	for _, from := range info.Nodes {
		for _, to := range info.Nodes {
			if from.ID == to.ID {
				continue
			}
			for _, op := range []string{"write", "read"} {
				req := admin.SpeedRequest{From: from.ID, To: to.ID, Op: op, Transport: o.transport, Size: uint64(o.bytes), Duration: o.duration}
				res, err := c.Speed(ctx, req)
				if ctx.Err() != nil {
					return ctx.Err()
				}
				if err != nil {
					res = admin.SpeedResult{SpeedRequest: req, Carried: map[string]uint64{}, Error: oerr.StripOps(oerr.Message(err))}
				}
				res.FromName, res.ToName = from.Name, to.Name
				res.Error = names.Annotate(res.Error)
				report.Results = append(report.Results, res)
			}
		}
	}
	if err := show(e.out, o.json, table.SpeedReport, &report); err != nil {
		return err
	}
	return o.judge(&report)
}

// judge says what was not as it was asked for.
func (o *speedOptions) judge(r *admin.SpeedReport) error {
	failed, other := 0, 0
	for _, x := range r.Results {
		switch {
		case x.Error != "":
			failed++
		case o.transport != "" && (len(x.Carried) != 1 || x.Carried[o.transport] == 0):
			other++
		}
	}
	if failed+other > 0 {
		return &exitError{exitNotAsAsked, fmt.Errorf("of %d measurements, %d failed and %d did not use only %s", len(r.Results), failed, other, first(o.transport, "the expected transport"))}
	}
	return nil
}
