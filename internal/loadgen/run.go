package loadgen

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/edge/sigv4"
)

// Run prepares, measures and cleans up. An error means that nothing could be measured; failed operations are counted
// in the result.
func Run(ctx context.Context, cfg Config) (Result, error) {
	if err := cfg.Validate(); err != nil {
		return Result{}, err
	}
	if cfg.Objects == 0 {
		cfg.Objects = cfg.defaultObjects()
	}
	g, err := newGenerator(ctx, &cfg)
	if err != nil {
		return Result{}, err
	}
	defer g.credentials.Close()
	if !cfg.NoPrepare || cfg.Op != "get" || cfg.Verify { // reading existing objects needs no payload
		g.body = make([]byte, cfg.Size)
	}
	rand.Read(g.body)
	sum := sha256.Sum256(g.body)
	g.hash = hex.EncodeToString(sum[:])
	if cfg.Unsigned {
		g.hash = sigv4.UnsignedPayload
	}
	var release context.CancelFunc
	g.grace, release = graceContext(ctx, cfg.Keep)
	defer release()
	res, err := g.prepareAndMeasure(ctx)
	res.CleanErrors = g.clean(&res, err != nil)
	if err != nil && res.CleanErrors > 0 {
		err = fmt.Errorf("%w; up to %d objects remain under %s/%s", err, res.CleanErrors, cfg.Bucket, cfg.Prefix)
	}
	return res, err
}

func (g *generator) prepareAndMeasure(ctx context.Context) (Result, error) {
	began := time.Now()
	if err := g.prepare(ctx); err != nil {
		return Result{}, err
	}
	prepared := time.Since(began)
	res, err := g.measure(ctx)
	if err != nil {
		return res, err
	}
	if first := g.failovers.first.Load(); first != nil {
		res.Failovers, res.FirstFailover = g.failovers.count.Load(), (*first).Error()
	}
	res.PrepareS = prepared.Seconds()
	return res, nil
}

// generator is one Run.
type generator struct {
	cfg     *Config
	targets []target
	body    []byte
	hash    string
	puts    int64 // keys that the measured puts made

	grace     context.Context // see graceContext
	stored    atomic.Bool     // a PUT has succeeded
	mixedKeys []string        // that the workers of a mixed run have left

	credentials *sigv4.Source
	failovers   failovers
}

// newGenerator resolves the endpoints. The caller closes the generator's credentials.
func newGenerator(ctx context.Context, cfg *Config) (*generator, error) {
	targets, err := resolveTargets(ctx, cfg)
	if err != nil {
		return nil, err
	}
	fixed := sigv4.Credentials{AccessKey: cfg.AccessKey, SecretKey: cfg.SecretKey, SessionToken: cfg.SessionToken}
	return &generator{cfg: cfg, targets: targets, credentials: sigv4.NewSource(cfg.Region, fixed, cfg.FetchCredentials)}, nil
}

// client returns the connection of worker i.
func (g *generator) client(i int) *client {
	own := i % len(g.targets)
	c := newClient(g.targets[own])
	c.credentials = g.credentials
	if g.cfg.Failover {
		c.route = route{targets: slices.Concat(g.targets[own:], g.targets[:own]), failovers: &g.failovers}
		spares := c.targets[1:] // shuffled, so that a failed endpoint's load spreads
		mrand.Shuffle(len(spares), func(a, b int) { spares[a], spares[b] = spares[b], spares[a] })
	}
	return c
}

func (g *generator) newRun() *run {
	r := &run{cfg: g.cfg, objects: g.cfg.Objects, body: g.body, hash: g.hash, stored: &g.stored, firstMu: make(chan struct{}, 1)}
	r.firstMu <- struct{}{}
	return r
}

// workers starts n workers and waits for them. op picks the operation of one.
func (g *generator) workers(ctx context.Context, r *run, n int, deadline time.Time, phase string, op func(*worker) func(context.Context) (int64, error)) []*worker {
	ws := make([]*worker, n)
	stop := g.progress(r, phase)
	var wg sync.WaitGroup
	for i := range ws {
		w := &worker{run: r, id: i, c: g.client(i), rng: mrand.New(mrand.NewPCG(uint64(i), uint64(time.Now().UnixNano())))}
		ws[i] = w
		wg.Go(func() { w.loop(ctx, g.grace, deadline, op(w)) })
	}
	wg.Wait()
	stop()
	return ws
}

// progress reports once a second until the returned function is called, and once more then.
func (g *generator) progress(r *run, phase string) (stop func()) {
	if g.cfg.Progress == nil {
		return func() {}
	}
	start, done, gone := time.Now(), make(chan struct{}), make(chan struct{})
	report := func() {
		g.cfg.Progress(Progress{Phase: phase, Elapsed: time.Since(start), Ops: r.ops.Load(), Bytes: r.bytes.Load(), Errors: r.errors.Load()})
	}
	go func() {
		defer close(gone)
		t := time.NewTicker(time.Second)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				report()
			case <-done:
				report()
				return
			}
		}
	}()
	return func() { close(done); <-gone }
}

func (g *generator) measure(ctx context.Context) (Result, error) {
	r := g.newRun()
	if g.cfg.Measuring != nil {
		g.cfg.Measuring(true)
	}
	start := time.Now()
	ws := g.workers(ctx, r, g.cfg.Concurrency, start.Add(g.cfg.Duration), "run", (*worker).operation)
	if g.cfg.Measuring != nil {
		g.cfg.Measuring(false)
	}
	res := Result{Op: g.cfg.Op, Size: g.cfg.Size, Concurrency: g.cfg.Concurrency, DurationS: time.Since(start).Seconds(), EndpointsRun: len(g.targets), Errors: r.errors.Load()}
	var all Hist
	for _, w := range ws {
		res.Ops += w.ops
		res.Bytes += w.bytes
		res.Keys += w.keys
		if s := w.spent.Seconds(); s > 0 {
			res.OpsPerS += float64(w.ops) / s
			res.MiBPerS += float64(w.bytes) / s / (1 << 20)
			res.KeysPerS += float64(w.keys) / s
		}
		all.Merge(&w.hist)
		g.mixedKeys = append(g.mixedKeys, w.mine...)
	}
	res.P50MS, res.P99MS = ms(all.Quantile(0.5)), ms(all.Quantile(0.99))
	if r.first != nil {
		res.FirstError = r.first.Error()
	}
	g.puts = r.next.Load()
	if res.Ops == 0 && r.first != nil {
		return res, fmt.Errorf("no operation succeeded: %w", r.first)
	}
	return res, ctx.Err()
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
