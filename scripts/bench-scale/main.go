// Command bench-scale compares the server CPU time of S3 requests on a small and a large bucket. It starts one dev
// cluster for each size, fills both through S3, and then measures them in alternating rounds. `make bench-scale` runs
// it, and docs/performance.md has the results. The default run takes about 12 minutes and 11 GB.
//
// The buckets are filled in random key order. Each figure is the mean of the rounds after one of
// warm-up, with random keys from the whole bucket. A round ends when the server is idle, so its
// flushes and compactions count; they come in bursts, which explains the spread of PUT. Objects of
// up to 8 KiB have no shards, so BenchmarkIndexScale in shard/store covers the shard index.
//
// main.go has the flags and the rounds, cluster.go runs and fills the servers, and workload.go sends the requests.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"objstore/internal/parse"
)

type options struct {
	binary       string
	dir          string
	keep         bool
	basePort     int
	nodes        int
	small, large int
	size         int64
	ops          []string
	rounds       int
	requests     int
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o, err := parseFlags(os.Args[1:])
	if err == nil {
		err = run(ctx, o, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench-scale:", err)
		os.Exit(1)
	}
}

func parseFlags(args []string) (*options, error) {
	o := &options{}
	fs := pflag.NewFlagSet("bench-scale", pflag.ContinueOnError)
	parse.Var(fs, &o.binary, "binary", "bin/objstore", parse.Path, "the objstore binary to measure")
	parse.Var(fs, &o.dir, "dir", "bench-data", parse.Path, "folder for the two clusters")
	parse.IntVar(fs, &o.basePort, "base-port", 9600, "first port of the clusters")
	parse.Var(fs, &o.nodes, "nodes", "1", parse.IntIn(1, 16), "nodes in each cluster")
	parse.Var(fs, &o.small, "small", "200000", parse.IntIn(1, math.MaxInt32), "objects in the small bucket")
	parse.Var(fs, &o.large, "large", "2000000", parse.IntIn(1, math.MaxInt32), "objects in the large bucket")
	parse.Var(fs, &o.size, "size", "4KiB", parse.Size, "object size, at most 1 MiB")
	parse.Var(fs, &o.ops, "ops", "get,list,put,overwrite", parse.List(parse.Choice("get", "list", "put", "overwrite")), "operations, in this order")
	parse.Var(fs, &o.rounds, "rounds", "5", parse.IntIn(1, 1000), "rounds of each operation")
	parse.Var(fs, &o.requests, "requests", "10000", parse.IntIn(listDivisor, math.MaxInt32), "requests in one round; a tenth of it for list")
	goFlags := flag.NewFlagSet("bench-scale", flag.ContinueOnError) // accepts -name as well as --name
	fs.VisitAll(func(f *pflag.Flag) { goFlags.Var(f.Value, f.Name, f.Usage) })
	goFlags.BoolVar(&o.keep, "keep", false, "keep the clusters' data; the next run reuses it and resumes an interrupted load")
	if err := goFlags.Parse(args); err != nil {
		return nil, err
	}
	if o.small >= o.large {
		return nil, fmt.Errorf("-small %d must be less than -large %d", o.small, o.large)
	}
	if o.size > maxObjectBytes {
		return nil, fmt.Errorf("-size %d: use at most 1MiB", o.size)
	}
	var err error
	o.binary, err = filepath.Abs(o.binary)
	return o, err
}

func run(ctx context.Context, o *options, out io.Writer) (err error) {
	var clusters []*cluster
	defer func() {
		for _, c := range clusters {
			err = errors.Join(err, c.stop())
			if !o.keep {
				err = errors.Join(err, os.RemoveAll(c.dir))
			}
		}
	}()
	for i, objects := range []int{o.small, o.large} {
		name := fmt.Sprintf("scale-%dx%d-on-%d", objects, o.size, o.nodes)
		c, err := startCluster(o, filepath.Join(o.dir, name), o.basePort+i*10*o.nodes)
		if err != nil {
			return err
		}
		clusters = append(clusters, c)
		if err := c.load(ctx, objects, out); err != nil {
			return err
		}
	}
	fmt.Fprint(out, "\n| Operation | Objects | CPU µs | Objects | CPU µs | Ratio | Ratio by round |\n|---|---|---|---|---|---|---|\n")
	for _, op := range o.ops {
		if err := compare(ctx, o, op, clusters, out); err != nil {
			return fmt.Errorf("%s: %w", op, err)
		}
	}
	fmt.Fprintln(out)
	for _, c := range clusters {
		peak, err := c.peakBytes()
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "Peak resident memory of a node with %d objects: %d MiB\n", c.objects, peak>>20)
	}
	return nil
}

// compare measures one operation on both clusters and prints its row. It reports the mean, because a median would drop
// the rounds that contain the large compactions. The first round warms the caches and is not counted.
func compare(ctx context.Context, o *options, op string, clusters []*cluster, out io.Writer) error {
	requests := o.requests
	if op == "list" {
		requests /= listDivisor
	}
	row := "| " + op
	before := [2]int{clusters[0].objects, clusters[1].objects}
	var total [2]time.Duration
	var ratios []float64
	for round := range o.rounds + 1 {
		var cpu [2]time.Duration
		for turn := range clusters {
			i := (round + turn) % 2
			var err error
			if cpu[i], err = clusters[i].measure(ctx, op, requests); err != nil {
				return err
			}
		}
		if round > 0 {
			total[0], total[1] = total[0]+cpu[0], total[1]+cpu[1]
			ratios = append(ratios, float64(cpu[1])/float64(cpu[0]))
		}
	}
	for i, c := range clusters {
		objects := strconv.Itoa(before[i])
		if c.objects != before[i] {
			objects += " to " + strconv.Itoa(c.objects)
		}
		row += fmt.Sprintf(" | %s | %d", objects, total[i].Microseconds()/int64(o.rounds*requests))
	}
	fmt.Fprintf(out, "%s | %.2f | %.2f to %.2f |\n", row, float64(total[1])/float64(total[0]), slices.Min(ratios), slices.Max(ratios))
	return nil
}
