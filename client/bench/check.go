package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/internal/base/retry"
)

// firstReads measures PUTs of new objects, and then one GET of each.
//
// Gateways and the page cache serve data that is read repeatedly, so such reads show neither the drives
// nor direct placement. Here no object is read twice. A short pass with other objects comes first and is
// not measured: it makes connections.
func (b *bencher) firstReads(ctx context.Context, size int64) (cells []*cell, err error) {
	var written atomic.Int64 // objects are numbered from 0
	if !b.cfg.Keep {
		defer func() { err = errors.Join(err, b.deleteObjects(context.WithoutCancel(ctx), size, written.Load())) }()
	}
	for _, measured := range []bool{false, true} {
		var read atomic.Int64
		read.Store(written.Load())
		for _, op := range []string{Put, Get} {
			c := newCell(op, size, b.cfg.Via[0])
			c.next, c.count = &written, min(b.cfg.Count, 2*int64(b.cfg.Concurrency))
			if op == Get {
				c.next = &read
			}
			if measured {
				c.count, cells = b.cfg.Count, append(cells, c)
				awaitMultiple(ctx, b.cfg.Align)
			}
			b.slice(ctx, c, 0)
			if ctx.Err() != nil {
				return cells, ctx.Err()
			}
			if row := c.row(); row.Errors > 0 && !measured {
				return nil, fmt.Errorf("warm up: %s", row.FirstError)
			}
		}
	}
	return cells, nil
}

// awaitMultiple waits until the clock shows the next multiple of period, unless that is 0.
func awaitMultiple(ctx context.Context, period time.Duration) {
	if period > 0 {
		retry.Pause(ctx, time.Until(time.Now().Truncate(period).Add(period)))
	}
}

func (b *bencher) deleteObjects(ctx context.Context, size, count int64) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(b.cfg.Concurrency)
	for i := 0; i < int(count) && ctx.Err() == nil; i++ {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, opTimeout)
			defer cancel()
			return b.client.Delete(ctx, b.cfg.Bucket, b.getKey(size, i))
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("clean: objects remain under %s/%s: %w", b.cfg.Bucket, b.cfg.Prefix, err)
	}
	return nil
}
