package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"objstore/internal/config"
	"objstore/internal/loadgen"
	"objstore/internal/test/benchprobe"
)

const (
	minFreeBytes = 12 << 30 // a session keeps everything that it writes
	warmUp       = 500 * time.Millisecond
)

// sample is one run. It ends when the last request in flight has completed, so its time, bytes and CPU time all cover
// the same requests.
type sample struct {
	Ops, Bytes, Keys, Errors int64
	Seconds                  float64
	P50MS, P99MS             float64
	ServerCPU, ClientCPU     float64   // seconds; all servers together
	PeakNode, PeakSum        int64     // bytes; the largest server, and all together
	DriveRead, DriveWritten  int64     // bytes
	Passes                   []float64 // CPU seconds of each barePass of the preset
}

// rate divides n by the duration of the run. The load generator's own rates add up its connections, which overstates
// the throughput when each completes only a few requests.
func (s *sample) rate(n int64) float64 {
	if s.Seconds == 0 {
		return 0
	}
	return float64(n) / s.Seconds
}

// add adds one pass of the load generator. The latencies are those of the last pass.
func (s *sample) add(res loadgen.Result, before, after usage) {
	s.Ops += res.Ops
	s.Bytes += res.Bytes
	s.Keys += res.Keys
	s.Errors += res.Errors
	s.Seconds += res.DurationS
	s.P50MS, s.P99MS = res.P50MS, res.P99MS
	s.addUsage(before, after)
}

func (s *sample) addUsage(before, after usage) {
	s.ServerCPU += after.servers - before.servers
	s.ClientCPU += after.client - before.client
	s.PeakNode, s.PeakSum = max(s.PeakNode, after.peakNode), max(s.PeakSum, after.peakSum)
	s.DriveRead += after.read - before.read
	s.DriveWritten += after.written - before.written
}

// run starts the session's cluster, measures each cell once, and removes the cluster.
func (s *session) run(ctx context.Context, o *options) (err error) {
	c, err := s.open(ctx, o, o.basePort)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	for _, cell := range s.cells {
		if err := s.measure(ctx, o, c, cell); err != nil {
			return fmt.Errorf("%s: %s: %w", s.store, cell.title(), err)
		}
	}
	return nil
}

// open starts the session's cluster in a new folder. Stopping the cluster removes the folder.
func (s *session) open(ctx context.Context, o *options, basePort int) (*cluster, error) {
	if err := checkFree(o.dir); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(o.dir, s.store+"-")
	if err != nil {
		return nil, err
	}
	c, err := s.start(ctx, o, dir, basePort)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w", s.store, err), os.RemoveAll(dir))
	}
	stop := c.stop
	c.stop = func() error { return errors.Join(stop(), os.RemoveAll(dir), benchprobe.Sync(o.dir)) }
	return c, nil
}

func checkFree(dir string) error {
	if free := freeBytes(dir); free < minFreeBytes {
		return fmt.Errorf("%s has %d MiB free, and needs %s; use -dir", dir, free>>20, config.FormatSize(minFreeBytes))
	}
	return nil
}

func (s *session) start(ctx context.Context, o *options, dir string, basePort int) (*cluster, error) {
	w, binary := s.cells[0].workload, o.binary
	switch s.store {
	case storePeer:
		return startMinIO(ctx, o.peer, dir, basePort, w.layout, w.HTTPS)
	case storeBaseline:
		binary = o.baseline
	}
	var env []string
	if !o.gatewayCache {
		env = append(env, benchprobe.NoGatewayCache)
	}
	// Measure a server's segments, not dev's small ones.
	segment := cmp.Or(os.Getenv("OBJ_DRIVE_SEGMENT_BYTES"), "auto")
	env = append(env, "OBJ_DRIVE_SEGMENT_BYTES="+segment, "OBJ_SHARD_TLS="+s.tls, benchprobe.NoScrub)
	env = append(env, benchprobe.LeaderLeaseFor(binary)...)
	if o.preset == presetRebuild {
		env = append(env, "OBJ_MOVE_RATE_BYTES=0", "OBJ_REBUILD_AFTER=5s")
	}
	if w.HTTPS {
		return startHTTPS(ctx, binary, dir, basePort, w.layout, env)
	}
	return startObjstore(ctx, binary, dir, basePort, w.layout, env...)
}

// prepare creates the objects that l reads, and runs l briefly so that the nodes allocate their
// buffers and connect. It does nothing if the cluster's previous load needed the same.
func (c *cluster) prepare(ctx context.Context, l loadgen.Config) error {
	need := preparation{l.Op, l.Size, l.Once, len(l.Endpoints), l.Encryption}
	if l.Op == "delete" || c.prepared == need { // a run of deletes creates its own objects
		return nil
	}
	if l.Op == "put" {
		l.Prefix = "warm-up-" + l.Prefix
	}
	l.NoPrepare = slices.Contains(c.stored, l.Prefix)
	l.Duration = warmUp
	l.Concurrency = 8
	c.prepared, c.stored = need, append(c.stored, l.Prefix)
	if err := runChecked(ctx, l); err != nil || l.Op != "get" || l.Once {
		return err
	}
	// Nodes may read different shards of one object, so each node reads every object into the page cache.
	l.NoPrepare = true
	l.Once = true
	l.Duration = time.Hour
	for _, endpoint := range l.Endpoints {
		l.Endpoints = []string{endpoint}
		if err := benchprobe.Warm(func() (requested, fromDrive int64, err error) {
			before, beforeErr := readUsage(c.State)
			err = runChecked(ctx, l)
			after, afterErr := readUsage(c.State)
			return int64(l.Objects) * l.Size, after.read - before.read, errors.Join(beforeErr, err, afterErr)
		}); err != nil {
			return err
		}
	}
	return nil
}

// preparation is what distinguishes the loads that need their own warm-up.
type preparation struct {
	op       string
	size     int64
	cold     bool
	gateways int
	sse      string
}

func runChecked(ctx context.Context, l loadgen.Config) error {
	res, err := loadgen.Run(ctx, l)
	if err == nil && res.Errors > 0 {
		err = fmt.Errorf("%d requests failed, the first with: %s", res.Errors, res.FirstError)
	}
	return err
}

// measure adds one run to the cell.
func (s *session) measure(ctx context.Context, o *options, c *cluster, cell *cell) (err error) {
	var got sample
	if cell.Op == opRebuild {
		got, err = c.rebuild(ctx, s.cells[0].runs[len(cell.runs)], min(10*time.Second, 2*o.duration))
	} else {
		got, err = s.sendLoad(ctx, o, c, cell)
	}
	if err != nil {
		return err
	}
	for _, pass := range presets()[o.preset].passes {
		seconds, err := pass.seconds(cell.Size)
		if err != nil {
			return err
		}
		got.Passes = append(got.Passes, seconds)
	}
	cell.runs = append(cell.runs, got)
	cpu := fmt.Sprintf("%7.3f ms CPU/op", 1000*got.ServerCPU/float64(max(1, got.Ops)))
	if cell.hasBody() && cell.Size >= 1<<20 {
		cpu = fmt.Sprintf("%7.3f s CPU/GiB", got.ServerCPU*(1<<30)/float64(max(1, got.Bytes)))
	}
	fmt.Printf("  %-8s tls %-3s %-24s %8.1f/s %7.1f MiB/s %s %4d MiB peak  %d errors\n", s.store, s.tls, cell.title(),
		got.rate(got.Ops), got.rate(got.Bytes)/(1<<20), cpu, got.PeakNode>>20, got.Errors)
	return nil
}

// sendLoad is one run of requests. A cold run repeats eviction and one pass over the objects until its time is used.
func (s *session) sendLoad(ctx context.Context, o *options, c *cluster, cell *cell) (got sample, err error) {
	var before, after usage
	var hookErr error
	waitProfiles := func() error { return nil }
	defer func() { err = errors.Join(err, waitProfiles()) }()
	l := cell.load(o, s.store, c, len(cell.runs))
	if err := c.prepare(ctx, l); err != nil {
		return got, fmt.Errorf("prepare: %w", err)
	}
	l.Measuring = func(begins bool) {
		var err error
		if !begins {
			after, err = readUsage(c.State)
			hookErr = errors.Join(hookErr, err)
			return
		}
		hookErr = errors.Join(benchprobe.Sync(o.dir), resetPeaks(c.State))
		if l.Once {
			hookErr = errors.Join(hookErr, c.evict())
		}
		if o.profile != "" && s.store == storeOurs && got.Seconds == 0 {
			name := fmt.Sprintf("%s-%s-c%d-%s-tls-%s-run%d", cell.Op, config.FormatSize(cell.Size), cell.Concurrency, cell.name(), s.tls, len(cell.runs)+1)
			if cell.HTTPS {
				name += "-https"
			}
			if cell.SSE != "" {
				name += "-" + cell.requests()
			}
			waitProfiles = c.startProfiles(ctx, "profile", filepath.Join(o.profile, name), o.duration)
		}
		before, err = readUsage(c.State)
		hookErr = errors.Join(hookErr, err)
	}
	for more := true; more; more = l.Once && got.Seconds < o.duration.Seconds() {
		res, err := loadgen.Run(ctx, l)
		if err := errors.Join(err, hookErr); err != nil {
			return got, err
		}
		if res.Errors > 0 {
			fmt.Fprintln(os.Stderr, "  first error:", res.FirstError)
		}
		got.add(res, before, after)
	}
	return got, nil
}
