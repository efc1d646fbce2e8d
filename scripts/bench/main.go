// Command bench measures objstore on this machine: a dev cluster of four nodes, plaintext and TLS between the nodes,
// PUT and GET of several sizes, HEAD, DELETE and LIST, with the servers' CPU and memory beside the rates. It writes
// bench.json and bench.md; `make bench` runs it. All servers and the client share this machine's cores, so the CPU
// figures are the steadier ones.
//
// main.go has the flags, cells.go what is measured, cluster.go runs the servers, proc.go reads their CPU and memory,
// report.go writes the files.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"objstore/internal/parse"
)

// options are the flags.
type options struct {
	binary   string
	dir      string
	out      string
	basePort int
	sizes    []int64
	conc     []int
	ops      []string
	tls      []string
	runs     int
	duration time.Duration
	listKeys int
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o, err := parseFlags(os.Args[1:])
	if err == nil {
		err = run(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parseFlags(args []string) (*options, error) {
	o := &options{}
	fs := pflag.NewFlagSet("bench", pflag.ContinueOnError)
	parse.Var(fs, &o.binary, "binary", "bin/objstore", parse.Path, "the objstore binary to measure")
	parse.Var(fs, &o.dir, "dir", "bench-data", parse.Path, "folder for the clusters; each is removed when it was measured")
	parse.Var(fs, &o.out, "out", ".", parse.Path, "folder for bench.json and bench.md")
	parse.IntVar(fs, &o.basePort, "base-port", 9400, "first port of the clusters")
	parse.Var(fs, &o.sizes, "sizes", "4KiB,128KiB,1MiB,10MiB,64MiB", parse.List(parse.Size), "object sizes")
	parse.Var(fs, &o.conc, "concurrency", "1,8,32", parse.List(parse.IntIn(1, math.MaxInt32)), "numbers of connections")
	parse.Var(fs, &o.ops, "ops", "put,get,head,delete,list", parse.List(parse.Choice("put", "get", "head", "delete", "list")), "operations")
	parse.Var(fs, &o.tls, "tls", "off,on", parse.List(parse.Choice("on", "off")), "values of OBJ_SHARD_TLS")
	parse.IntVar(fs, &o.runs, "runs", 3, "runs of each cell, interleaved; the median is reported")
	parse.DurationVar(fs, &o.duration, "duration", 4*time.Second, "length of a run")
	parse.IntVar(fs, &o.listKeys, "list-keys", 100_000, "keys of the bucket that is listed")
	goFlags := flag.NewFlagSet("bench", flag.ContinueOnError) // accepts -name as well as --name
	fs.VisitAll(func(f *pflag.Flag) { goFlags.Var(f.Value, f.Name, f.Usage) })
	if err := goFlags.Parse(args); err != nil {
		return nil, err
	}
	if len(o.sizes) == 0 || len(o.conc) == 0 || len(o.tls) == 0 {
		return nil, errors.New("-sizes, -concurrency and -tls each need at least one value")
	}
	if o.runs < 1 || o.duration <= 0 || o.listKeys < 1 {
		return nil, fmt.Errorf("runs %d, duration %s, list-keys %d: expected more than 0", o.runs, o.duration, o.listKeys)
	}
	var err error
	o.binary, err = filepath.Abs(o.binary)
	return o, err
}

func run(ctx context.Context, o *options) error {
	rep := newReport(o)
	for _, tls := range o.tls {
		cells := o.cells(tls)
		if err := measureCluster(ctx, o, tls, cells, rep); err != nil {
			return err
		}
		if err := rep.write(o.out); err != nil { // after each cluster: hours of measuring are not lost to a later failure
			return err
		}
	}
	fmt.Printf("written: %s and %s\n", filepath.Join(o.out, "bench.json"), filepath.Join(o.out, "bench.md"))
	return nil
}
