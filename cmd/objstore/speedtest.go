package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/internal/parse"
)

// What a measurement has unless it is told otherwise.
const (
	speedSize     = "4MiB"
	speedDuration = 2 * time.Second
)

// exitNotAsAsked is the status when something was measured, but not everything as it was asked for.
const exitNotAsAsked = 3

func newAdminSpeedtest(e env) *cobra.Command {
	c := &cobra.Command{
		Use:   "speedtest",
		Short: "measure the cluster's own parts",
		Long:  help("Measure the cluster's own parts with its nodes running.", "see the commands"),
		Args:  noArguments,
		RunE:  func(c *cobra.Command, _ []string) error { return c.Help() },
	}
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
Write and read shards between every pair of nodes, one pair after the other and in both directions, over the connections
that carry real shards and from memory to memory: no drive is touched and nothing is stored. CARRIED BY is what really
carried the bytes. Without --transport that is what a real shard of this size goes by (OBJ_RDMA_MIN_SIZE); with it, bytes
that had to go by another are shown beside it and the exit status says so. Where RDMA begins to pay is the smallest
--size at which rdma is faster than tcp. Other traffic of the cluster shares the links while it runs.`,
			"0  every pair measured", "1  no node answered", "2  flags or credentials were refused", "3  a pair could not be measured, or not by the transport that was asked for"),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runSpeedtestNet(c.Context(), e, o) },
	}
	o.register(c)
	parse.Var(c.Flags(), &o.transport, "transport", "", parse.Choice("tcp", "rdma"), "tcp or rdma (default what a shard of this size goes by)")
	parse.Var(c.Flags(), &o.bytes, "size", speedSize, parse.SizeIn(4<<10, 64<<20, 4<<10), "`size` of each shard, 4KiB to 64MiB in steps of 4KiB")
	parse.DurationVar(c.Flags(), &o.duration, "duration", speedDuration, "how `long` to measure each pair in each direction, 100ms to 15s")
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
					res = admin.SpeedResult{SpeedRequest: req, Carried: map[string]uint64{}, Error: err.Error()}
				}
				report.Results = append(report.Results, res)
			}
		}
	}
	if err := show(e.out, o.json, &report); err != nil {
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
		return &exitError{exitNotAsAsked, fmt.Errorf("of %d measurements %d failed and %d were not carried by %s alone", len(r.Results), failed, other, first(o.transport, "what was expected"))}
	}
	return nil
}
