package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"objstore/client"
	"objstore/client/bench"
	"objstore/cmd/objstore/internal/estimate"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/loadgen"
)

// rdmaBenchOptions are the flags of objstore rdma-bench.
type rdmaBenchOptions struct {
	access
	adapter        string
	hardware       estimate.Hardware
	dcKey          uint64
	json, unsigned bool
	fastETag       bool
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
		Short: "compare S3 performance over RDMA and HTTP",
		Long: help(`
Benchmark PUT or GET from host memory over RDMA and over HTTP. The transports alternate in short rounds (--rounds), so both
see the same machine load. RDMA needs a RoCE v2 or InfiniBand adapter on this host. DC also needs the same RDMA MTU and DC
access key as the servers.

CARRIED BY shows the transport actually used, according to the server's replies. If a server declines RDMA, the request is
repeated over HTTP, as an application would do, and the reason is counted. 503 SlowDown is retried first.
Each request goes to the least busy endpoint, over the least busy adapter. If that fails, it is repeated on another one.

--expect checks a cluster against the estimate for its hardware. It writes new objects over RDMA, reads each once, and prints
both rates beside their estimates. Give the number of nodes; the Gbit/s, drives and cores of one node; and the GB/s that one
drive reads and writes. Add k and m for another erasure profile than the default. Add clients=N if N hosts run the command
together; each phase then starts at a full minute. The defaults become --sizes 64MiB --count 1024 --concurrency 64, which
stores 72 GiB, including a warm-up.

HTTP bodies are signed with their SHA-256 unless --unsigned is given; RDMA requests have no body to sign. Every PUT carries
a CRC64NVME. --verify checks every byte. It reads each PUT back over HTTP, which counts towards the measured time.

With --op, GETs read a few objects repeatedly, so caches may serve them, and PUTs overwrite a few keys. All objects are deleted
afterwards unless --keep is given. In another bucket than the default, a --prefix is refused if the run could overwrite or
delete objects that no benchmark wrote.`,
			"0  all operations succeeded over the requested transport", "1  nothing could be measured: the message says why", "2  invalid flags or missing credentials",
			"3  results were printed, but some operations failed, were repeated on another node or used another transport",
			"4  with --expect, a rate was below 80 % of its estimate"),
		Example: `  objstore rdma-bench --endpoint http://10.0.0.1:9000 --op get --verify
  objstore rdma-bench --endpoint http://s3.example.net:9000 --all-addresses --expect ` + estimate.Example,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := o.applyExpect(c.Flags()); err != nil {
				return err
			}
			return runRDMABench(c.Context(), e, o)
		},
	}
	o.flags(c, "S3")
	o.path.flags(c)
	f := c.Flags()
	parse.Var(f, &o.cfg.Op, "op", "", parse.Choice("put", "get"), "put or get (required without --expect)")
	parse.Var(f, &o.hardware, "expect", "", estimate.Parse, "compare PUTs and first GETs with the estimate for this `hardware`, such as "+estimate.Example)
	parse.Var(f, &o.cfg.Sizes, "sizes", rdmaBenchSizes, parse.List(parse.Size), "comma-separated object `sizes`")
	parse.Var(f, &o.cfg.Via, "via", "http,rdma", rdmaBenchVia, "http, rdma or both")
	parse.IntVar(f, &o.cfg.Concurrency, "concurrency", 4, "number of concurrent requests, each with its own buffer")
	parse.DurationVar(f, &o.cfg.Duration, "duration", 0, "`time` to measure each size and transport (default 10s, unless --count is given)")
	parse.IntVar(f, &o.cfg.Count, "count", 0, "number of operations per size and transport, instead of --duration")
	parse.IntVar(f, &o.cfg.Rounds, "rounds", 4, "number of rounds per size and transport")
	parse.Var(f, &o.adapter, "adapter", "", rdmaBenchAdapters, "local `DEVICE[:PORT][@ADDRESS]`, such as mlx5_0:1@10.0.0.7, or a comma-separated list; the address selects the GID (default: all ports that reach the nodes)")
	parse.Var(f, &o.dcKey, "dc-key", "0xffeeddcc", config.ParseDCKey, "DC access `key`; must match the servers' OBJ_S3_RDMA_DC_KEY")
	parse.Var(f, &o.cfg.Memory, "memory", "auto", parse.OrAuto(config.Auto, parse.Size), "maximum total `size` of buffers; auto is half of RAM, at least 1GiB; registered memory is pinned")
	parse.Var(f, &o.cfg.Bucket, "bucket", benchBucket, parse.Name, "bucket to use; created if it does not exist")
	parse.Var(f, &o.cfg.Prefix, "prefix", "", parse.Verbatim, "prefix of all keys (default: unique to this run)")
	parse.BoolVar(f, &o.cfg.SharedBuffer, "shared-buffer", false, "use slices of one ordinary allocation as buffers, which adds the cost of registering them per request")
	parse.BoolVar(f, &o.fastETag, "fast-etag", false, "let the servers skip the MD5 of each PUT")
	parse.BoolVar(f, &o.unsigned, "unsigned", false, "send UNSIGNED-PAYLOAD over HTTP instead of the body's SHA-256")
	parse.BoolVar(f, &o.cfg.Verify, "verify", false, "verify every byte")
	parse.BoolVar(f, &o.cfg.Keep, "keep", false, "do not delete the objects afterwards")
	parse.BoolVar(f, &o.json, "json", false, "print JSON")
	return c
}

// rdmaBenchAdapters checks --adapter.
func rdmaBenchAdapters(text string) (string, error) {
	_, err := config.ParseRDMAPorts(text)
	return text, err
}

// config reads the flags.
func (o *rdmaBenchOptions) config(r reached) (bench.Config, error) {
	cfg := o.cfg
	cfg.Endpoints = r.s3
	cfg.Client = client.Config{AccessKey: r.accessKey, SecretKey: r.secretKey, Region: r.region, SignPayload: !o.unsigned, FastETag: o.fastETag, DCKey: o.dcKey}
	cfg.Client.SessionToken, cfg.Client.AllAddresses = r.sessionToken, o.allAddresses
	cfg.Client.TLS = r.tlsConfig(r.s3[0])
	cfg.Client.RepeatWrites = true // the objects are disposable
	if r.fetch != nil {
		cfg.Client.Credentials = &client.CredentialSource{Fetch: func(ctx context.Context) (client.Credentials, error) {
			c, err := r.fetch(ctx)
			return client.Credentials(c), err
		}}
	}
	var err error
	if cfg.Memory, err = rdmaBenchMemory(cfg.Memory); err != nil {
		return cfg, fmt.Errorf("--memory: %w", err)
	}
	if p, err := config.ParseRDMAPorts(o.adapter); err == nil && len(p) == 1 {
		cfg.Client.Device, cfg.Client.Port, cfg.Client.Address = p[0].Device, p[0].Port, p[0].Addr
	} else if len(p) > 1 {
		cfg.Client.Adapters = o.adapter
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
	if o.cfg.Op == "" {
		return usage(errors.New("--op is required: use put or get"))
	}
	r, err := o.resolve(e)
	if err != nil {
		return err
	}
	cfg, err := o.config(r)
	if err != nil {
		return usage(err)
	}
	place := r.loadConfig(loadgen.Config{Bucket: cfg.Bucket, Prefix: cfg.Prefix, Keep: cfg.Keep}, o.allAddresses)
	if err := checkCleanup(ctx, e, place); err != nil {
		return err
	}
	if o.cfg.Prefix != "" {
		release, err := reservePrefix(ctx, e, place)
		if err != nil {
			return err
		}
		defer release()
	}
	var rep rdmaBenchReport
	rep.Report, err = bench.Run(ctx, cfg)
	if o.expects() {
		rep.compare(o.hardware, o.fastETag)
	}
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
	return cmp.Or(judgeRDMABench(&rep.Report), rep.shortfall())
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
			errs = append(errs, fmt.Errorf("%s over %s: %d operations failed; first error: %s", config.FormatSize(x.Size), x.Via, x.Errors, x.FirstError))
		case !x.AsAsked():
			errs = append(errs, fmt.Errorf("%s over %s: %d bytes went over RDMA and %d over HTTP%s", config.FormatSize(x.Size), x.Via, x.RDMABytes, x.HTTPBytes, declines(x)))
		}
	}
	for _, n := range r.Nodes {
		if n.Failures > 0 && len(r.Nodes) > 1 {
			errs = append(errs, fmt.Errorf("%s failed %d of %d requests; last error: %s", n.Endpoint, n.Failures, n.Requests, n.LastError))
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

func writeRDMABench(e env, r *rdmaBenchReport) error {
	adapter := first(r.Adapter, "none")
	fmt.Fprintf(e.out, "%s, concurrency %d, %d rounds, adapter: %s\n", r.Op, r.Concurrency, r.Rounds, adapter)
	if r.ClassWarning != "" {
		fmt.Fprintf(e.out, "warning: %s; configure PFC on this host or pass --traffic-class\n", r.ClassWarning)
	}
	if r.TransportWarning != "" {
		fmt.Fprintf(e.out, "warning: %s\n", terminal.Line(r.TransportWarning))
	}
	writeRails(e.out, r.Rails)
	if len(r.Estimates) > 0 {
		return r.writeEstimates(e.out)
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
