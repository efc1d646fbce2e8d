package loadgen

import (
	"context"
	"fmt"
	"time"

	"objstore/internal/edge/sigv4"
)

const (
	prepareWorkers = 32
	prepareTimeout = time.Hour
	prepareTries   = 5 // for each object

	cleanGrace = 30 * time.Second // after an interruption
)

// prepare makes the bucket and the objects that the run reads.
func (g *generator) prepare(ctx context.Context) error {
	c := g.client(0)
	defer c.shut()
	if err := c.makeBucket(ctx, g.cfg.Bucket); err != nil {
		return err
	}
	if g.cfg.Op == "put" {
		return nil
	}
	if !g.cfg.NoPrepare {
		if err := g.each(ctx, "prepare", func(w *worker, ctx context.Context, i int64) (int64, error) { return w.putKey(ctx, w.key(i)) }); err != nil {
			return fmt.Errorf("prepare: %w", err)
		}
	}
	if g.cfg.NoPrepare && g.cfg.Op == "delete" { // S3 also answers the delete of an absent object with success
		w := &worker{run: g.newRun(), c: c}
		for _, i := range []int64{0, int64(g.cfg.Objects) - 1} {
			if err := c.send(ctx, call{method: "HEAD", path: w.path(w.key(i)), hash: sigv4.EmptyPayload}); err != nil {
				return fmt.Errorf("the objects to delete are not there; give the --prefix and --objects of a run with --keep: %w", err)
			}
		}
	}
	if g.cfg.Warm && g.cfg.Op == "get" {
		if err := g.each(ctx, "warm", func(w *worker, ctx context.Context, i int64) (int64, error) { return w.getKey(ctx, w.key(i)) }); err != nil {
			return fmt.Errorf("warm: %w", err)
		}
	}
	return nil
}

// each calls f for every object number, over a few workers; each object is tried a few times. One that fails all tries
// is an error: a run over missing objects would measure refusals.
func (g *generator) each(ctx context.Context, phase string, f func(*worker, context.Context, int64) (int64, error)) error {
	r := g.over(ctx, phase, int64(g.cfg.Objects), f)
	if r.first != nil {
		return r.first
	}
	return ctx.Err()
}

func (g *generator) over(ctx context.Context, phase string, n int64, f func(*worker, context.Context, int64) (int64, error)) *run {
	r := g.newRun()
	workers := int(max(1, min(prepareWorkers, n)))
	if g.cfg.Size >= 8<<20 {
		workers = min(workers, 8)
	}
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	g.workers(ctx, r, workers, time.Now().Add(prepareTimeout), phase, func(w *worker) func(context.Context) (int64, error) {
		return func(grace context.Context) (int64, error) {
			i := r.next.Add(1) - 1
			if i >= n {
				return 0, errDone
			}
			var size int64
			var err error
			for range prepareTries {
				if size, err = f(w, grace, i); err == nil || ctx.Err() != nil {
					break
				}
			}
			return size, err
		}
	})
	return r
}

// graceContext returns the context of a run's requests and of its cleanup. Unless the objects are kept, it outlives an
// interruption for a while, also because the server may apply an abandoned PUT after the cleanup has deleted its key.
func graceContext(ctx context.Context, keep bool) (context.Context, context.CancelFunc) {
	if keep {
		return context.WithCancel(ctx)
	}
	grace, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(cleanGrace, cancel) })
	return grace, func() {
		stop()
		cancel()
	}
}

// clean removes what the run left and returns how many objects it could not remove. After a failure, the objects of an
// earlier run stay.
func (g *generator) clean(res *Result, failed bool) int64 {
	n := int64(g.cfg.Objects)
	switch {
	case g.cfg.Keep:
		return 0
	case failed && !g.stored.Load(), failed && g.cfg.NoPrepare && g.cfg.Op != "put":
		n = 0
	case g.cfg.Op == "put" && (n == 0 || g.puts < n):
		n = g.puts
	case g.cfg.Op == "delete" && res.Ops == n: // all of them are gone
		n = 0
	}
	total := n + int64(len(g.mixedKeys))
	if total == 0 {
		return 0
	}
	return total - g.over(g.grace, "clean", total, func(w *worker, ctx context.Context, i int64) (int64, error) {
		if i >= n {
			return 0, w.removeKey(ctx, g.mixedKeys[i-n])
		}
		return 0, w.removeKey(ctx, w.key(i))
	}).ops.Load()
}
