package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/loadgen"
)

// benchOptions are the flags of objstore bench.
type benchOptions struct {
	access
	json bool
	cfg  loadgen.Config
}

func newBench(e env) *cobra.Command {
	o := &benchOptions{}
	c := &cobra.Command{
		Use:   "bench",
		Short: "benchmark an S3 endpoint over HTTP",
		Long: help(`
Benchmark one operation against any S3 endpoint. Each connection sends one request at a time. Connections are spread
over the endpoints. If one breaks, its request is repeated on another endpoint.

The objects that get, head, list, delete and mixed need are created first. All objects created are deleted afterwards unless
--keep is given; the bucket is never deleted. mixed is 45 % get, 30 % head, 15 % put and 10 % delete. In another bucket
than the default, a --prefix is refused if the run could overwrite or delete objects that no benchmark wrote.

The reported rate is the sum of each connection's operations divided by its running time. Latency is measured from the
first byte sent to the last byte read.`,
			"0  all operations succeeded", "1  nothing could be measured", "2  invalid flags or missing credentials", "3  results were printed, but some operations failed or were repeated, or objects remain"),
		Example: `  objstore bench --endpoint http://10.0.0.1:9000 --op get --size 1MiB --duration 30s`,
		Args:    noArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return runBench(c.Context(), e, o) },
	}
	o.flags(c, "S3")
	f := c.Flags()
	parse.Var(f, &o.cfg.Op, "op", "", parse.Choice("put", "get", "head", "list", "delete", "mixed"), "put, get, head, list, delete or mixed (required)")
	parse.Var(f, &o.cfg.Size, "size", "1MiB", parse.Size, "`size` of each object, such as 4KiB")
	parse.IntVar(f, &o.cfg.Concurrency, "concurrency", 8, "number of connections")
	parse.DurationVar(f, &o.cfg.Duration, "duration", 10*time.Second, "`time` to measure for")
	parse.Var(f, &o.cfg.Bucket, "bucket", benchBucket, parse.Name, "bucket to use; created if it does not exist")
	parse.Var(f, &o.cfg.Prefix, "prefix", "", parse.Verbatim, "prefix of all keys (default: unique to this run)")
	parse.IntVar(f, &o.cfg.Objects, "objects", 0, "number of objects to prepare; for put, the number of keys to overwrite (default: depends on --op)")
	parse.BoolVar(f, &o.cfg.Unsigned, "unsigned", false, "send UNSIGNED-PAYLOAD instead of the body's SHA-256")
	parse.BoolVar(f, &o.cfg.Verify, "verify", false, "verify every byte read")
	parse.BoolVar(f, &o.cfg.NoPrepare, "no-prepare", false, "reuse the objects of an earlier run with --keep and the same --prefix; without --keep, they are then deleted")
	parse.BoolVar(f, &o.cfg.Warm, "warm", false, "read every object once before a get is measured")
	parse.BoolVar(f, &o.cfg.Keep, "keep", false, "do not delete the objects afterwards")
	parse.BoolVar(f, &o.json, "json", false, "print JSON")
	return c
}

func runBench(ctx context.Context, e env, o *benchOptions) error {
	if o.cfg.Op == "" {
		return usage(fmt.Errorf("--op is required: use one of %s", strings.Join(loadgen.Ops(), ", ")))
	}
	r, err := o.resolve(e)
	if err != nil {
		return err
	}
	cfg := r.loadConfig(o.cfg, o.allAddresses)
	if cfg.Prefix == "" {
		cfg.Prefix = fmt.Sprintf("bench-%d/", time.Now().UnixNano())
	}
	if err := cfg.Validate(); err != nil {
		return usage(err)
	}
	if err := checkCleanup(ctx, e, cfg); err != nil {
		return err
	}
	if onlyReads := cfg.NoPrepare && cfg.Keep && slices.Contains([]string{"get", "head", "list"}, cfg.Op); o.cfg.Prefix != "" && !onlyReads {
		release, err := reservePrefix(ctx, e, cfg)
		if err != nil {
			return err
		}
		defer release()
	}
	if screen := terminal.Screen(e.err); screen != nil {
		cfg.Progress = progressLine(screen)
		defer fmt.Fprint(screen, "\r\x1b[K")
	}
	res, err := loadgen.Run(ctx, cfg)
	if err != nil {
		return err
	}
	if o.json {
		err = writeJSON(e.out, res)
	} else {
		err = writeBench(e, &res)
	}
	if err != nil {
		return err
	}
	return judgeBench(&cfg, &res)
}

// judgeBench says what was not as it was asked for.
func judgeBench(cfg *loadgen.Config, res *loadgen.Result) error {
	var errs []error
	if res.Errors > 0 {
		errs = append(errs, fmt.Errorf("%d operations failed; first error: %s", res.Errors, res.FirstError))
	}
	if res.Failovers > 0 {
		errs = append(errs, fmt.Errorf("%d requests were repeated on another endpoint; first cause: %s", res.Failovers, res.FirstFailover))
	}
	if res.CleanErrors > 0 {
		errs = append(errs, fmt.Errorf("%d objects could not be deleted, and remain under %s/%s", res.CleanErrors, cfg.Bucket, cfg.Prefix))
	}
	if len(errs) == 0 {
		return nil
	}
	return &exitError{exitNotAsAsked, errors.Join(errs...)}
}

// progressLine overwrites one line of a terminal.
func progressLine(screen io.Writer) func(loadgen.Progress) {
	return func(p loadgen.Progress) {
		s := max(p.Elapsed.Seconds(), 0.001)
		fmt.Fprintf(screen, "\r\x1b[K%s %4.0f s  %d ops (%.0f/s)  %.1f MiB/s  %d errors", p.Phase, s, p.Ops, float64(p.Ops)/s, float64(p.Bytes)/s/(1<<20), p.Errors)
	}
}

func writeBench(e env, r *loadgen.Result) error {
	_, err := fmt.Fprintf(e.out, "%s %s × %d connections, %.1f s: %d ops, %d errors\n  %.1f ops/s  %.1f MiB/s  p50 %.2f ms  p99 %.2f ms\n",
		r.Op, config.FormatSize(r.Size), r.Concurrency, r.DurationS, r.Ops, r.Errors, r.OpsPerS, r.MiBPerS, r.P50MS, r.P99MS)
	if err == nil && r.Keys > 0 {
		_, err = fmt.Fprintf(e.out, "  %.0f keys/s\n", r.KeysPerS)
	}
	return err
}
