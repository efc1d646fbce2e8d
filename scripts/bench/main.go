// Command bench measures objstore on this machine: PUT and GET of several sizes, HEAD, DELETE and LIST, with the servers'
// CPU time and memory. It can compare objstore with another objstore binary (the baseline) and with MinIO (the peer).
// It writes bench.json, bench.md and, for a comparison, bench.svg. `make bench` runs it, and README.md here
// describes the method.
//
// main.go has the flags and the order of runs, cells.go the workloads, and measure.go one run. cluster.go and minio.go
// start the servers, proc.go reads their resource use, and profile.go saves CPU profiles. drive.go measures the raw
// drive and evicts files from the page cache. report.go, compare.go and chart.go write the results.
// https.go starts objstore with a certificate, reuse.go is the order of runs for -reuse, and summary.go is -chart.
// preset.go lists the presets, pass.go times single steps without a store, and rebuild.go measures a rebuild.
// scale.go and scalebucket.go are -preset scale, which compares the cost of a request in a small and a large bucket.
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

	"objstore/internal/base/parse"
)

// options are the flags.
type options struct {
	binary       string
	dir          string
	out          string
	basePort     int
	sizes        []int64
	conc         []int
	ops          []string
	tls          []string
	runs         int
	duration     time.Duration
	listKeys     int
	layouts      []layout
	preset       string
	peer         string
	baseline     string
	profile      string
	scale        scaleOptions
	security     security
	gatewayCache bool
	reuse        bool
	readSet      int64
	chart        []string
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
	parse.Var(fs, &o.out, "out", ".", parse.Path, "folder for bench.json, bench.md and bench.svg")
	parse.IntVar(fs, &o.basePort, "base-port", 9400, "first port of the clusters")
	parse.Var(fs, &o.sizes, "sizes", "4KiB,128KiB,1MiB,10MiB,64MiB", parse.List(parse.Size), "object sizes")
	parse.Var(fs, &o.conc, "concurrency", "1,8,32", parse.List(parse.IntIn(1, math.MaxInt32)), "numbers of connections")
	parse.Var(fs, &o.ops, "ops", "put,get,head,delete,list", parse.List(parse.Choice("put", "get", opColdGet, "head", "delete", "list", opOverwrite)),
		"operations; get-cold reads objects that are not in the page cache. With -preset scale: "+scaleOps+", in the order given")
	parse.Var(fs, &o.tls, "tls", "off,on", parse.List(parse.Choice("on", "off")), "values of OBJ_SHARD_TLS")
	parse.IntVar(fs, &o.runs, "runs", 3, "runs of each cell, interleaved; the median is reported")
	parse.DurationVar(fs, &o.duration, "duration", 4*time.Second, "length of a run")
	parse.IntVar(fs, &o.listKeys, "list-keys", 100_000, "keys of the bucket that is listed")
	parse.Var(fs, &o.layouts, "layouts", "4x1", parse.List(parseLayout), "clusters, as nodes x drives per node: 4x1, 4x1-one-gateway, 7x1, 12x1, 12x1-one-gateway, 1x4 or 1x1")
	parse.Var(fs, &o.preset, "preset", "", parse.Choice(presetLarge, presetParallel, presetScale, presetEncryption, presetChecksum, presetRebuild),
		"large: the large-object workloads, instead of -sizes, -concurrency, -ops and -layouts. "+
			"parallel: 64 MiB over 32 connections, with and without TLS, at 2+2 and 8+4. scale: CPU per request in a small and a large bucket. "+
			"encryption: what encryption at rest adds. checksum: the CRC's share of a PUT. rebuild: PUTs, then their rebuild after a node is killed")
	parse.Var(fs, &o.security.SSE, "sse", "", parseSSE, "encrypt the objects at rest: AES256 or aws:kms")
	parse.Var(fs, &o.peer, "peer", "", parse.Path, "a MinIO server binary to compare with")
	parse.Var(fs, &o.baseline, "baseline", "", parse.Path, "another objstore binary to compare with")
	parse.Var(fs, &o.profile, "profile", "", parse.Path, "folder for a CPU profile of each node in each run of -binary")
	parse.Var(fs, &o.readSet, "read-set", "0", parse.Size, "bytes of the objects that GETs read, in at most 1,000 objects; 0 is 512 MiB, in at least 16")
	parse.Var(fs, &o.chart, "chart", "", parse.List(parse.Path), "measure nothing, and draw the ratios in these JSON results as summary.svg")
	goFlags := flag.NewFlagSet("bench", flag.ContinueOnError) // accepts -name as well as --name
	fs.VisitAll(func(f *pflag.Flag) { goFlags.Var(f.Value, f.Name, f.Usage) })
	goFlags.BoolVar(&o.security.Unsigned, "unsigned", false, "do not sign the payloads of PUTs")
	goFlags.BoolVar(&o.security.HTTPS, "https", false, "serve HTTPS; MinIO then also uses TLS between its nodes")
	goFlags.BoolVar(&o.reuse, "reuse", false, "keep the compared clusters running side by side, instead of starting one for each run")
	goFlags.BoolVar(&o.gatewayCache, "gateway-cache", false, "leave objstore's gateway cache on")
	scaleOnly := o.scale.define(goFlags)
	if err := goFlags.Parse(args); err != nil {
		return nil, err
	}
	if goFlags.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q", goFlags.Arg(0))
	}
	if len(o.sizes) == 0 || len(o.conc) == 0 || len(o.tls) == 0 || len(o.ops) == 0 || len(o.layouts) == 0 {
		return nil, errors.New("-sizes, -concurrency, -ops, -layouts and -tls each need at least one value")
	}
	if err := o.applyPreset(goFlags, scaleOnly); err != nil {
		return nil, err
	}
	if o.runs < 1 || o.duration <= 0 || o.listKeys < 1 {
		return nil, fmt.Errorf("runs %d, duration %s, list-keys %d: expected more than 0", o.runs, o.duration, o.listKeys)
	}
	for _, path := range []*string{&o.binary, &o.peer, &o.baseline, &o.dir} {
		if *path == "" {
			continue
		}
		var err error
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, err
		}
	}
	return o, nil
}

func run(ctx context.Context, o *options) error {
	if len(o.chart) > 0 {
		return writeSummary(o.chart, o.out)
	}
	if o.preset == presetScale {
		return runScale(ctx, o)
	}
	rep := newReport(o)
	if err := rep.readVersions(ctx, o); err != nil {
		return err
	}
	if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}
	measure := runFresh
	if o.reuse {
		measure = runReusing
	}
	if err := measure(ctx, o, rep); err != nil {
		return err
	}
	fmt.Printf("%s\nwritten: %s\n", rep.comparisons(), filepath.Join(o.out, "bench.*"))
	return nil
}

// runFresh runs one cluster at a time, and starts each anew in every round.
func runFresh(ctx context.Context, o *options, rep *report) error {
	plan := o.plan()
	var drive []driveSpeed
	for round := range o.runs {
		speed, err := measureDrive(o.dir, rawFileBytes)
		if err != nil {
			return fmt.Errorf("measure the drive: %w", err)
		}
		drive = append(drive, speed)
		fmt.Printf("round %d of %d: the drive writes %.0f MiB/s and reads %.0f MiB/s\n", round+1, o.runs, speed.WriteMiBPerS, speed.ReadMiBPerS)
		for _, sessions := range plan {
			for i := range sessions {
				// Rotate the order, so that no store always runs first.
				if err := sessions[(i+round)%len(sessions)].run(ctx, o); err != nil {
					return err
				}
			}
		}
		rep.summarize(plan, drive)
		if err := rep.write(o.out); err != nil { // after each round, so that a later failure does not lose the results
			return err
		}
	}
	return nil
}
