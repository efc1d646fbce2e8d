package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"objstore/client"
	"objstore/client/bench"
	"objstore/internal/config"
	"objstore/internal/parse"
)

// rdmaBenchOptions are the flags of objstore rdma-bench.
type rdmaBenchOptions struct {
	access
	adapter        []config.RDMAPort
	dcKey          uint64
	json, unsigned bool
	path           rdmaBenchPath
	cfg            bench.Config
}

const (
	rdmaBenchDuration = 10 * time.Second
	rdmaBenchSizes    = "1MiB,8MiB,64MiB"
)

func newRDMABench(e env) *cobra.Command {
	o := &rdmaBenchOptions{}
	c := &cobra.Command{
		Use:   "rdma-bench",
		Short: "measure S3 over RDMA beside HTTP",
		Long: help(`
Put or get objects from and into host memory over RDMA and over HTTP, in short slices that take turns (--rounds), so that both
meet the same machine. CARRIED BY is what really carried the bytes, as the server's replies say; a server that declines is
asked again over HTTP, as programs do, and the reasons are counted. 503 SlowDown is retried first. RDMA needs a RoCE v2 or
InfiniBand adapter on this host; DC also needs the same RDMA MTU and DC access key as the servers.

Bodies over HTTP are signed with their SHA-256 unless --unsigned; over RDMA there is no body to sign. All puts carry a
CRC64NVME. --verify compares every byte: what was got, and what was put by getting it over HTTP, which takes its time of the
measurement. Objects that gets need are made first and read once. Puts write over a few keys of each connection; everything is removed afterwards (--keep leaves it).`,
			"0  measured, all as asked", "1  nothing could be measured: the message says why", "2  flags or credentials were refused",
			"3  measured, but operations failed or went another way than was asked"),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runRDMABench(c.Context(), e, o) },
	}
	o.flags(c, "S3")
	o.path.flags(c)
	f := c.Flags()
	parse.Var(f, &o.cfg.Op, "op", "", parse.Choice("put", "get"), "put or get")
	parse.Var(f, &o.cfg.Sizes, "sizes", rdmaBenchSizes, parse.List(parse.Size), "`sizes` of the objects, with commas")
	parse.Var(f, &o.cfg.Via, "via", "http,rdma", rdmaBenchVia, "http, rdma or both")
	parse.IntVar(f, &o.cfg.Concurrency, "concurrency", 4, "requests at once, each with a buffer of its own")
	parse.DurationVar(f, &o.cfg.Duration, "duration", 0, "how `long` to measure each size and way (default 10s, unless --count)")
	parse.IntVar(f, &o.cfg.Count, "count", 0, "operations of each size and way instead of --duration")
	parse.IntVar(f, &o.cfg.Rounds, "rounds", 4, "slices that each size and way is measured in")
	parse.Var(f, &o.adapter, "adapter", "", config.ParseRDMAPorts, "`DEVICE[:PORT][@ADDRESS]` of this host, such as mlx5_0:1@10.0.0.7; the address picks the GID (default by the route to the endpoint)")
	parse.Var(f, &o.dcKey, "dc-key", "0xffeeddcc", config.ParseDCKey, "DC access `key`, the servers' OBJ_S3_RDMA_DC_KEY")
	parse.Var(f, &o.cfg.Memory, "memory", "auto", parse.OrAuto(config.Auto, parse.Size), "`size` that buffers may take; auto is half of RAM, at least 1GiB; registered memory is pinned")
	parse.Var(f, &o.cfg.Bucket, "bucket", "objstore-bench", parse.Name, "bucket to use; made when it is not there")
	parse.Var(f, &o.cfg.Prefix, "prefix", "", parse.Verbatim, "prefix of all keys (default one for each run)")
	parse.BoolVar(f, &o.unsigned, "unsigned", false, "send UNSIGNED-PAYLOAD over HTTP instead of the body's SHA-256")
	parse.BoolVar(f, &o.cfg.Verify, "verify", false, "compare every byte")
	parse.BoolVar(f, &o.cfg.Keep, "keep", false, "leave the objects in place")
	parse.BoolVar(f, &o.json, "json", false, "print JSON")
	return c
}

// config reads the flags.
func (o *rdmaBenchOptions) config(r reached) (bench.Config, error) {
	cfg := o.cfg
	cfg.Endpoints = r.s3
	cfg.Client = client.Config{AccessKey: r.accessKey, SecretKey: r.secretKey, Region: r.region, SignPayload: !o.unsigned, DCKey: o.dcKey}
	var err error
	if cfg.Memory, err = rdmaBenchMemory(cfg.Memory); err != nil {
		return cfg, fmt.Errorf("--memory: %w", err)
	}
	if len(o.adapter) > 1 {
		return cfg, fmt.Errorf("--adapter: %d adapters were given; use one DEVICE[:PORT][@ADDRESS]", len(o.adapter))
	}
	cfg.Client.Address = netip.Addr{}
	for _, p := range o.adapter {
		cfg.Client.Device, cfg.Client.Port, cfg.Client.Address = p.Device, p.Port, p.Addr
	}
	o.path.apply(&cfg.Client)
	if cfg.Duration == 0 && cfg.Count == 0 {
		cfg.Duration = rdmaBenchDuration
	}
	if cfg.Prefix == "" {
		cfg.Prefix = fmt.Sprintf("rdma-bench-%d/", time.Now().UnixNano())
	}
	return cfg, cfg.Validate()
}

func runRDMABench(ctx context.Context, e env, o *rdmaBenchOptions) error {
	r, err := o.resolve(e)
	if err != nil {
		return err
	}
	cfg, err := o.config(r)
	if err != nil {
		return usage(err)
	}
	rep, err := bench.Run(ctx, cfg)
	if len(rep.Rows) > 0 {
		if o.json {
			err = errors.Join(err, writeJSON(e.out, rep))
		} else {
			err = errors.Join(err, writeRDMABench(e, &rep))
		}
	}
	if err != nil {
		return err
	}
	return judgeRDMABench(&rep)
}

// judgeRDMABench says what was not as it was asked for.
func judgeRDMABench(r *bench.Report) error {
	var errs []error
	ops := int64(0)
	for i := range r.Rows {
		x := &r.Rows[i]
		ops += x.Ops
		switch {
		case x.Errors > 0:
			errs = append(errs, fmt.Errorf("%s over %s: %d operations failed, the first with: %s", config.FormatSize(x.Size), x.Via, x.Errors, x.FirstError))
		case !x.AsAsked():
			errs = append(errs, fmt.Errorf("%s over %s: %d bytes went over RDMA and %d over HTTP%s", config.FormatSize(x.Size), x.Via, x.RDMABytes, x.HTTPBytes, declines(x)))
		}
	}
	switch {
	case ops == 0:
		return fmt.Errorf("no operation succeeded: %w", errors.Join(errs...))
	case len(errs) > 0:
		return &exitError{exitNotAsAsked, errors.Join(errs...)}
	}
	return nil
}

// declines lists the reasons of a row.
func declines(r *bench.Row) string {
	text := ""
	for _, reason := range slices.Sorted(maps.Keys(r.Declined)) {
		text += fmt.Sprintf(", declined %s %d", reason, r.Declined[reason])
	}
	return text
}

func writeRDMABench(e env, r *bench.Report) error {
	adapter := first(r.Adapter, "none")
	fmt.Fprintf(e.out, "%s, %d at once, %d rounds, adapter: %s\n", r.Op, r.Concurrency, r.Rounds, adapter)
	if r.ClassWarning != "" {
		fmt.Fprintf(e.out, "warning: %s; configure PFC on this host or pass --traffic-class\n", r.ClassWarning)
	}
	w := tabwriter.NewWriter(e.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SIZE\tASKED\tCARRIED BY\tOPS\tERRORS\tOPS/S\tMIB/S\tP50 MS\tP99 MS\tCLIENT CPU S/GIB")
	for i := range r.Rows {
		x := &r.Rows[i]
		carried := "nothing"
		switch {
		case x.RDMABytes > 0 && x.HTTPBytes > 0:
			carried = fmt.Sprintf("rdma %d %%, http", 100*x.RDMABytes/x.Bytes)
		case x.RDMABytes > 0:
			carried = bench.RDMA
		case x.HTTPBytes > 0:
			carried = bench.HTTP
		}
		fmt.Fprintf(w, "%s\t%s\t%s%s\t%d\t%d\t%.1f\t%.1f\t%.2f\t%.2f\t%.2f\n", config.FormatSize(x.Size), x.Via, carried, declines(x), x.Ops, x.Errors, x.OpsPerS,
			x.MiBPerS, x.P50MS, x.P99MS, x.ClientCPUS)
	}
	return w.Flush()
}
