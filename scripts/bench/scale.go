package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"objstore/internal/base/parse"
)

const (
	opOverwrite    = "overwrite"
	scaleOps       = "get,list,put," + opOverwrite
	scaleBasePort  = 9600
	listDivisor    = 10 // a page of 1,000 keys costs about as much as ten other requests
	maxObjectBytes = 1 << 20
)

// scaleOptions are the flags that only -preset scale has.
type scaleOptions struct {
	keep         bool
	nodes        int
	small, large int
	size         int64
	rounds       int
	requests     int
}

// define adds the flags to goFlags and returns their names.
func (s *scaleOptions) define(goFlags *flag.FlagSet) []string {
	const prefix = "-preset scale: "
	count := parse.IntIn(1, math.MaxInt32)
	fs := pflag.NewFlagSet(presetScale, pflag.ContinueOnError)
	parse.Var(fs, &s.nodes, "nodes", "1", parse.IntIn(1, 16), "nodes in each cluster")
	parse.Var(fs, &s.small, "small", "200000", count, "objects in the small bucket")
	parse.Var(fs, &s.large, "large", "2000000", count, "objects in the large bucket")
	parse.Var(fs, &s.size, "size", "4KiB", parse.Size, "object size, at most 1 MiB")
	parse.Var(fs, &s.rounds, "rounds", "5", parse.IntIn(1, 1000), "rounds of each operation")
	parse.Var(fs, &s.requests, "requests", "10000", parse.IntIn(listDivisor, math.MaxInt32),
		"requests in one round; a tenth of it for list")
	goFlags.BoolVar(&s.keep, "keep", false,
		prefix+"keep the clusters' data; the next run reuses it and resumes an interrupted load")
	names := []string{"keep"}
	fs.VisitAll(func(f *pflag.Flag) {
		goFlags.Var(f.Value, f.Name, prefix+f.Usage)
		names = append(names, f.Name)
	})
	return names
}

// applyScale checks the given flags, and sets the preset's defaults for the shared ones.
func (o *options) applyScale(given, scaleOnly []string) error {
	known := append([]string{"preset", "binary", "dir", "base-port", "ops"}, scaleOnly...)
	for _, name := range given {
		if !slices.Contains(known, name) {
			return fmt.Errorf("-preset scale does not use -%s; remove it", name)
		}
	}
	if !slices.Contains(given, "base-port") {
		o.basePort = scaleBasePort
	}
	ops := strings.Split(scaleOps, ",")
	if !slices.Contains(given, "ops") {
		o.ops = ops
	}
	for _, op := range o.ops {
		if !slices.Contains(ops, op) {
			return fmt.Errorf("-preset scale does not measure %s; choose -ops from %s", op, scaleOps)
		}
	}
	if o.scale.small >= o.scale.large {
		return fmt.Errorf("-small %d must be less than -large %d", o.scale.small, o.scale.large)
	}
	if o.scale.size > maxObjectBytes {
		return fmt.Errorf("-size %d: use at most 1MiB", o.scale.size)
	}
	return nil
}

// runScale compares the server CPU time of requests on a small and a large bucket. A machine's
// speed drifts more than the two differ, so each bucket has a cluster of its own, both run
// throughout, and the rounds alternate between them.
func runScale(ctx context.Context, o *options) (err error) {
	s := &o.scale
	var buckets [2]*scaleBucket
	for i, objects := range []int{s.small, s.large} {
		dir := filepath.Join(o.dir, fmt.Sprintf("scale-%dx%d-on-%d", objects, s.size, s.nodes))
		l := layout{Nodes: s.nodes, Drives: 1}
		c, startErr := startObjstore(ctx, o.binary, dir, o.basePort+i*10*s.nodes, l)
		if startErr != nil {
			return startErr
		}
		defer func() {
			err = errors.Join(err, c.stop())
			if !s.keep {
				err = errors.Join(err, os.RemoveAll(dir))
			}
		}()
		buckets[i] = &scaleBucket{State: c.State, dir: dir, bodies: newBodies(s.size)}
		if err := buckets[i].load(ctx, objects); err != nil {
			return err
		}
	}
	fmt.Println("\n| Operation | Objects | CPU µs | Objects | CPU µs | Ratio | Ratio by round |")
	fmt.Println("|---|---|---|---|---|---|---|")
	for _, op := range o.ops {
		row, err := s.compare(ctx, op, buckets)
		if err != nil {
			return fmt.Errorf("%s: %w", op, err)
		}
		fmt.Println(row)
	}
	fmt.Println()
	for _, b := range buckets {
		u, err := readUsage(b.State)
		if err != nil {
			return err
		}
		fmt.Printf("Peak resident memory of a node with %d objects: %d MiB\n", b.objects, u.peakNode>>20)
	}
	return nil
}

// compare measures one operation on both buckets and returns its table row. It reports the mean,
// because a median would drop the rounds that contain the large compactions. The first round warms
// the caches and is not counted.
func (s *scaleOptions) compare(ctx context.Context, op string, buckets [2]*scaleBucket) (string, error) {
	requests := s.requests
	if op == "list" {
		requests /= listDivisor
	}
	before := [2]int{buckets[0].objects, buckets[1].objects}
	var total [2]float64
	var ratios []float64
	for round := range s.rounds + 1 {
		var cpu [2]float64
		for turn := range buckets {
			i := (round + turn) % 2
			var err error
			if cpu[i], err = buckets[i].measure(ctx, op, requests); err != nil {
				return "", err
			}
		}
		if round > 0 {
			total[0], total[1] = total[0]+cpu[0], total[1]+cpu[1]
			ratios = append(ratios, cpu[1]/cpu[0])
		}
	}
	row := "| " + op
	for i, b := range buckets {
		objects := strconv.Itoa(before[i])
		if b.objects != before[i] {
			objects += " to " + strconv.Itoa(b.objects)
		}
		row += fmt.Sprintf(" | %s | %.0f", objects, 1e6*total[i]/float64(s.rounds*requests))
	}
	return fmt.Sprintf("%s | %.2f | %.2f to %.2f |", row, total[1]/total[0], slices.Min(ratios), slices.Max(ratios)), nil
}
