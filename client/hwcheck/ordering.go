package hwcheck

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/client"
)

const orderingWorkers = 4

// checkOrdering tests that a GET's bytes are in memory when it returns (docs/rdma-protocol.md#the-closing-read).
// Each GET replaces every byte of its buffer, so a write that is still on PCIe shows as an old byte.
func (c *check) checkOrdering(ctx context.Context, k link) {
	const expected = "every byte is in memory when its GET returns"
	c.run(ctx, k.row("relaxed ordering", expected), func(s *scope) (string, error) { return c.compareGets(ctx, s, k, false) })
	c.run(ctx, k.row("strict ordering", expected), func(s *scope) (string, error) { return c.compareGets(ctx, s, k, true) })
}

func (c *check) compareGets(ctx context.Context, s *scope, k link, strict bool) (string, error) {
	cl, err := c.newClient(s, k, strict)
	if err != nil {
		return "", err
	}
	var buffers [orderingWorkers]*client.Buffer
	for i := range buffers {
		if buffers[i], err = newBuffer(s, cl, smallBytes); err != nil {
			return "", err
		}
	}
	// An error stops the others between two GETs. Cancelling one would revoke its key under the node.
	group, failed := errgroup.WithContext(ctx)
	var started, stale atomic.Int64
	began := time.Now()
	for _, b := range buffers {
		group.Go(func() error {
			for i := 0; failed.Err() == nil && started.Add(1) <= int64(c.opts.Gets); i = (i + 1) % smallObjects {
				res, err := cl.Get(ctx, c.bucket.name, smallKey(i), b, 0, 0)
				wrong := differing(b.Bytes(), c.bucket.small[i])
				if err = judgeTransfer(cl, "a GET", smallBytes, res, err); err != nil {
					return err
				}
				if wrong > 0 {
					stale.Add(1)
				}
			}
			return ctx.Err()
		})
	}
	err = group.Wait()
	rate := float64(c.opts.Gets) / time.Since(began).Seconds()
	if n := stale.Load(); n > 0 {
		return "", mismatchf("%d of %d GETs returned before their bytes were in memory", n, min(started.Load(), int64(c.opts.Gets)))
	}
	return fmt.Sprintf("%d GETs of %d KiB, %d at a time, had no old byte; %.0f GETs/s", c.opts.Gets, smallBytes>>10, orderingWorkers, rate), err
}
