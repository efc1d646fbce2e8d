package rc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/internal/clientwait"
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
	outstanding, err := c.qp.Post(wrs...)
	c.count.requests.Add(int64(outstanding))
	if err == nil {
		outstanding, err = t.await(ctx, outstanding)
	}
	if err == nil {
		t.countBytes(batch)
		return nil
	}
	if why := c.retiredWhy(); why != nil && errors.Is(err, verbs.StatusFlushed) {
		err = fmt.Errorf("%w: %w", ErrGone, why)
	}
	c.Retire(err)
	if t.drain(ctx, outstanding) {
		return err
	}
	c.reportStuck(err)
	for _, r := range batch {
		c.keep([]int{r.Slot})
	}
	return fmt.Errorf("%w; %w", err, staged.ErrStuck)
}

func (t *Transfer) workRequests(batch []staged.Request) ([]verbs.SendWR, error) {
	wrs := make([]verbs.SendWR, len(batch))
	for i, r := range batch {
		if !r.Within(t.win.Size) {
			return nil, dc.ErrWindow
		}
		sge, err := t.c.o.mr.SGE(t.c.f.staging.Offset(r.Slot)+r.Start, r.Length)
		if err != nil {
			return nil, err
		}
		wrs[i] = verbs.SendWR{ID: uint64(i), Op: r.Op, Local: []verbs.SGE{sge}, Remote: verbs.Remote{Addr: t.win.Addr + r.Offset, Key: t.win.Key}}
		if r.Op == verbs.OpWriteImm {
			wrs[i].Imm = uint32(r.Offset) + uint32(r.Length) // bytes of the whole body
		}
	}
	return wrs, nil
}

// await waits for completions until the first error, and returns how many are still outstanding.
func (t *Transfer) await(ctx context.Context, outstanding int) (int, error) {
	var buf [sendDepth]verbs.Completion
	for outstanding > 0 {
		n, err := t.c.cq.Wait(ctx, buf[:])
		if err != nil && ctx.Err() != nil {
			return outstanding, clientwait.Stopped(ctx)
		} else if err != nil {
			return outstanding, err
		}
		outstanding -= n
		for _, c := range buf[:n] {
			if err := c.Err(); err != nil {
				return outstanding, err
			}
		}
	}
	return 0, nil
}

func (t *Transfer) countBytes(batch []staged.Request) {
	for _, r := range batch {
		if r.Op == verbs.OpRead {
			t.c.count.read.Add(int64(r.Length))
		} else {
			t.c.count.written.Add(int64(r.Length))
		}
	}
}

// drain waits for the flushed completions of a queue pair in ERR, and reports whether the adapter has let go of the
// memory. A queue pair that does not flush is destroyed.
func (t *Transfer) drain(ctx context.Context, outstanding int) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainLimit)
	defer cancel()
	var buf [sendDepth]verbs.Completion
	for outstanding > 0 {
		n, err := t.c.cq.Wait(ctx, buf[:])
		if err != nil {
			return t.c.qp.Close() == nil
		}
		outstanding -= n
	}
	return true
}
