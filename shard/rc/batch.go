package rc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard/dc"
	"objstore/shard/internal/staged"
)

// execute implements staged.Link. An error after posting ends the connection.
func (t *Transfer) execute(ctx context.Context, postBy time.Time, batch []staged.Request) error {
	c := t.c
	wrs, err := t.workRequests(batch)
	if err != nil {
		return err
	}
	if why := c.retiredWhy(); why != nil {
		return fmt.Errorf("%w: %w", ErrGone, why)
	}
	if err := staged.MayPost(ctx, postBy); err != nil {
		return err
	}
	c.o.batches.Add(1)
	defer c.o.batches.Add(-1)
	posted, err := c.qp.Post(wrs...)
	c.count.requests.Add(int64(posted))
	done := 0
	if err == nil {
		done, err = t.await(ctx, posted)
	}
	if err == nil {
		t.countBytes(batch)
		return nil
	}
	if why := c.retiredWhy(); why != nil && errors.Is(err, verbs.StatusFlushed) {
		err = fmt.Errorf("%w: %w", ErrGone, why)
	}
	c.Retire(err)
	if t.drain(ctx, done, posted) {
		return err
	}
	c.reportStuck(err)
	c.keep(batch)
	return fmt.Errorf("%w; %w", err, staged.ErrStuck)
}

func (t *Transfer) workRequests(batch []staged.Request) ([]verbs.SendWR, error) {
	wrs := make([]verbs.SendWR, len(batch))
	for i, r := range batch {
		if !r.Within(t.win.Size) {
			return nil, dc.ErrWindow
		}
		sge, err := t.local(r)
		if err != nil {
			return nil, err
		}
		wrs[i] = verbs.SendWR{ID: uint64(i), Op: r.Op, Local: []verbs.SGE{sge}, Remote: verbs.Remote{Addr: t.win.Addr + r.Offset, Key: t.win.Key}}
		wrs[i].Unsignaled = i < len(batch)-1
		if r.Op == verbs.OpWriteImm {
			wrs[i].Imm = r.Total
		}
	}
	return wrs, nil
}

// await waits for the last posted request or the first error, and returns how many requests have ended.
// They end in order, and a request's ID is its index.
func (t *Transfer) await(ctx context.Context, posted int) (done int, err error) {
	var buf [sendDepth]verbs.Completion
	for done < posted && err == nil {
		var n int
		if n, err = t.c.cq.Wait(ctx, buf[:]); err != nil && ctx.Err() != nil {
			return done, clientwait.Stopped(ctx)
		}
		for _, c := range buf[:n] {
			done, err = int(c.ID)+1, cmp.Or(err, t.c.o.port.ErrorOf(c))
		}
	}
	return done, err
}

func (t *Transfer) countBytes(batch []staged.Request) {
	for _, r := range batch {
		if r.Buf != nil {
			t.c.count.unstaged.Add(int64(r.Length))
		}
		if r.Op == verbs.OpRead {
			t.c.count.read.Add(int64(r.Length))
		} else {
			t.c.count.written.Add(int64(r.Length))
		}
	}
}

// drain waits for the flushed completions of a queue pair in ERR, and reports whether the adapter has let go of the
// memory. A queue pair that does not flush is destroyed.
func (t *Transfer) drain(ctx context.Context, done, posted int) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainLimit)
	defer cancel()
	var buf [sendDepth]verbs.Completion
	for done < posted {
		n, err := t.c.cq.Wait(ctx, buf[:])
		if err != nil {
			return t.c.qp.Close() == nil
		}
		for _, c := range buf[:n] {
			done = int(c.ID) + 1
		}
	}
	return true
}
