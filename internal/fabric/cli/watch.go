package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
	"objstore/internal/fabric"
)

// watchOptions are the flags of pfc-check watch.
type watchOptions struct {
	judging
	interval time.Duration
	count    int
}

func newWatch(e Env) *cobra.Command {
	o := &watchOptions{}
	c := &cobra.Command{
		Use:   "watch",
		Short: "monitor this host's loss and pause counters",
		Long: help(`
Sample the loss, discard, pause and storm counters and check their increase, until stopped or --count is reached. Each sample
prints one line followed by its findings, or one JSON object per line with --json. The worst sample sets the exit status.`),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runWatch(c.Context(), e, o) },
	}
	o.flags(c)
	parse.DurationVar(c.Flags(), &o.interval, "interval", 10*time.Second, "`time` between samples, at least 1s")
	parse.IntVar(c.Flags(), &o.count, "count", 0, "`number` of samples; 0 runs until stopped")
	return c
}

func runWatch(ctx context.Context, e Env, o *watchOptions) error {
	opt, err := o.options()
	if err != nil {
		return err
	}
	if o.interval < fabric.MinInterval || o.count < 0 {
		return usage(fmt.Errorf("--interval is %s and --count is %d; use an interval of at least %s and a count of 0 or more", o.interval, o.count, fabric.MinInterval))
	}
	sys, _, err := e.configuredSystem()
	if err != nil {
		return err
	}
	if err := o.writable(); err != nil {
		return err
	}
	first := sys.Sample(ctx, opt)
	if err := o.longEnough(first.Ports); err != nil {
		return err
	}
	before := first
	worst := fabric.Verdict(0)
	tick := time.NewTicker(o.interval)
	defer tick.Stop()
	for n := 0; o.count == 0 || n < o.count; n++ {
		select {
		case <-ctx.Done():
			return ended(worst)
		case <-tick.C:
		}
		after := sys.Sample(ctx, opt)
		r := fabric.WatchReport(sys.Name, first, before, after, opt)
		if err := o.longEnough(after.Ports); err != nil {
			return err
		}
		worst = max(worst, r.Verdict)
		before = after
		if err := o.sample(e, r); err != nil {
			return failed(err)
		}
	}
	return ended(worst)
}

// longEnough refuses an interval in which an adapter may show the same counters twice.
func (o *watchOptions) longEnough(ports []fabric.PortSample) error {
	for _, p := range ports {
		if p.Lifespan > o.interval.Milliseconds() {
			return usage(fmt.Errorf("--interval is %s, but %s caches its counters for %d ms: use at least that interval, or lower its hw_counters/lifespan", o.interval, p.Port, p.Lifespan))
		}
	}
	return nil
}

// ended is the status of the worst sample; none at all is no judgement.
func ended(worst fabric.Verdict) error {
	if worst == 0 {
		return failed(fmt.Errorf("stopped before the first sample"))
	}
	if worst.ExitStatus() != 0 {
		return &Status{Code: worst.ExitStatus()}
	}
	return nil
}

// sample prints one sample and exports it.
func (o *watchOptions) sample(e Env, r *fabric.Report) error {
	write := func() error { return r.WriteTable(e.Out, o.all) }
	if o.json {
		write = func() error { return json.NewEncoder(e.Out).Encode(r) }
	}
	if err := write(); err != nil {
		return err
	}
	printAcceptErrors(e, r)
	if o.prometheus != "" {
		return fabric.ReplaceFile(o.prometheus, r.WritePrometheus)
	}
	return nil
}
