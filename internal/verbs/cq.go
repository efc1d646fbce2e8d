package verbs

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
)

// pollBatch is how many completions one call into the library takes.
const pollBatch = blockSize / sizeWC

// CQ is a completion queue with a completion channel of its own.
type CQ struct {
	dev    *Device
	ptr    uintptr // struct ibv_cq
	depth  int
	node   node
	events *notifier

	channel uintptr // struct ibv_comp_channel
	armed   bool    // an event will come; guarded by events' slot
	arm     func() error
	out     block // where the library writes what an event is of; guarded by events' slot

	mu struct {
		sync.Mutex
		closed   bool
		wc       block // completions as the library writes them
		args     [3]uintptr
		reserved int // work requests that the QPs may have outstanding

		initiators sendQueues
	}
}

// CreateCQ makes a completion queue of at least depth entries (1 to Limits.MaxCQE). vector picks the interrupt of its
// events (0 to Limits.Vectors−1). The depth bounds the QPs that may complete into it: CreateQP refuses the QP whose work
// requests could overrun it, because an overrun makes all QPs of the queue unusable.
func (d *Device) CreateCQ(depth, vector int) (*CQ, error) {
	const op = "verbs.CreateCQ"
	if depth < 1 || depth > d.limits.MaxCQE || vector < 0 || vector >= max(d.limits.Vectors, 1) {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "depth %d and vector %d, expected 1 to %d and 0 to %d on %s",
			depth, vector, d.limits.MaxCQE, max(d.limits.Vectors, 1)-1, d.info.Name)
	}
	if err := d.node.enter(op, nounCQ); err != nil {
		return nil, err
	}
	q := &CQ{dev: d}
	q.arm = q.requestEvent
	if err := q.build(depth, vector); err != nil {
		q.discard()
		d.node.leave(nounCQ)
		return nil, err
	}
	d.setCQ(q.ptr, q)
	d.lib.live.cqs.Add(1)
	return q, nil
}

func (q *CQ) build(depth, vector int) error {
	const op = "verbs.CreateCQ"
	lib := q.dev.lib
	var err error
	if q.mu.wc, err = lib.arena.get(blockSize); err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	if q.out, err = lib.arena.get(blockSize); err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	var e errno
	if q.channel, e = lib.create(lib.sym.createChannel, q.dev.ptr); e != 0 {
		return failed(op+": completion channel", e)
	}
	if q.events, err = newNotifier(int(int32(peek32(q.channel+channelFD))), q.dev.info.Name+" completions"); err != nil {
		return err
	}
	if q.ptr, e = lib.create(lib.sym.createCQ, q.dev.ptr, uintptr(depth), 0, q.channel, uintptr(vector)); e != 0 {
		return withMemlockHint(failed(op, e), e, int64(depth)*sizeWC)
	}
	q.depth = int(int32(peek32(q.ptr + cqCQE)))
	return nil
}

// discard undoes a build that failed half way. Nothing has used the parts, so nothing can hold them up.
func (q *CQ) discard() {
	lib := q.dev.lib
	q.events.close()
	if q.channel != 0 {
		call(lib.sym.destroyChannel, q.channel)
	}
	lib.arena.put(q.mu.wc)
	lib.arena.put(q.out)
}

// Depth is the number of entries, at least what was asked for.
func (q *CQ) Depth() int { return q.depth }

// reserve sets room for n work requests aside.
func (q *CQ) reserve(op string, n int) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.reserved+n > q.depth {
		return oerr.E(op, oerr.InvalidArgument, fmt.Errorf("%d more work requests with %d of %d entries of the completion queue taken: make it deeper",
			n, q.mu.reserved, q.depth))
	}
	q.mu.reserved += n
	return nil
}

func (q *CQ) unreserve(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.reserved -= n
}

// Poll takes up to len(buf) completions without waiting and returns how many. An error is the queue's, never that of a
// work request: those are in Completion.Status.
func (q *CQ) Poll(buf []Completion) (int, error) {
	const op = "verbs.Poll"
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.closed {
		return 0, closed(op)
	}
	poll := peekPtr(q.dev.ptr + ctxPollCQ)
	n := 0
	for n < len(buf) {
		want := min(len(buf)-n, pollBatch)
		q.mu.args = [...]uintptr{q.ptr, uintptr(want), q.mu.wc.addr}
		got := int(int32(call(poll, q.mu.args[:]...)))
		if got < 0 {
			return n, oerr.Errorf(op, oerr.Unavailable, "the completion queue failed (%d): it was overrun, or the device is gone", got)
		}
		for i := range got {
			buf[n+i] = q.mu.initiators.retire(decodeCompletion(q.mu.wc, i*sizeWC))
		}
		n += got
		if got < want {
			break
		}
	}
	return n, nil
}

// Wait is Poll that waits for the first completion: it arms the queue, polls again, and parks. One goroutine waits at
// a time, others queue behind it; Poll may go on beside it. Errors: ctx's; Closed.
func (q *CQ) Wait(ctx context.Context, buf []Completion) (int, error) {
	const op = "verbs.Wait"
	if err := q.events.acquire(ctx, op); err != nil {
		return 0, err
	}
	defer q.events.release()
	for {
		if n, err := q.Poll(buf); n > 0 || err != nil || len(buf) == 0 {
			return n, err
		}
		if !q.armed {
			// What completes between a poll and the arming makes no event: poll once more before parking.
			if err := q.arm(); err != nil {
				return 0, err
			}
			q.armed = true
			continue
		}
		if err := q.events.park(ctx, op, q.takeEvent); err != nil {
			return 0, err
		}
	}
}

// requestEvent asks for an event at the next completion, whatever it is.
func (q *CQ) requestEvent() error {
	return failed("verbs.Wait: arming", code(peekPtr(q.dev.ptr+ctxReqNotifyCQ), q.ptr, 0))
}

// takeEvent reads one event through the library, which keeps count of arming (mlx5), and acknowledges it.
func (q *CQ) takeEvent() (bool, error) {
	lib := q.dev.lib
	r, e := lib.withErrno(lib.sym.getCQEvent, q.channel, q.out.addr, q.out.addr+8)
	if int32(r) == 0 {
		call(lib.sym.ackCQ, q.ptr, 1)
		q.armed = false
		return true, nil
	}
	if e == unix.EAGAIN {
		return false, nil
	}
	return false, failed("verbs.Wait", orEIO(e))
}

// Close destroys the queue and its channel; completions in it are lost. Its QPs are closed before. Wait returns Closed.
func (q *CQ) Close() error {
	const op = "verbs.CQ.Close"
	first, err := q.node.close(op)
	if !first {
		return err
	}
	q.events.close()
	q.mu.Lock()
	q.mu.closed = true
	q.mu.Unlock()
	d, lib := q.dev, q.dev.lib
	return lib.destroy(op, &q.node, func() errno {
		if q.ptr != 0 {
			d.setCQ(q.ptr, nil) // before: the library may give the address to the next queue at once
			if e := d.unlessRemoved(code(lib.sym.destroyCQ, q.ptr)); e != 0 {
				d.setCQ(q.ptr, q)
				return e
			}
			q.ptr = 0
		}
		return d.unlessRemoved(code(lib.sym.destroyChannel, q.channel))
	}, func() {
		lib.arena.put(q.mu.wc)
		lib.arena.put(q.out)
		lib.live.cqs.Add(-1)
		d.node.leave(nounCQ)
	})
}
