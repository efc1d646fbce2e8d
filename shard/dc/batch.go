package dc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard/internal/staged"
)

// IDs of work requests outside a batch, whose requests are numbered by their index.
const (
	probeID = 1 << 32
	markID  = 1<<32 + 1
)

// reservedDepth is the room that a batch leaves in the send queue, for its closing READ and a mark.
const reservedDepth = 2

// execute implements staged.Link. The batch has an initiator to itself, because the only way to stop posted work is to
// fail the whole queue. The initiator has its own completion queue too, so a transfer never waits for another's
// completions, and a lost one affects only that transfer.
func (o *Order) execute(ctx context.Context, postBy time.Time, batch []staged.Request) error {
	wrs, err := o.workRequests(batch)
	if err != nil {
		return err
	}
	in, err := o.borrowInitiator(ctx, postBy)
	if err != nil {
		return err
	}
	o.posted = true
	if err = o.runBatch(ctx, in, batch, wrs); err == nil {
		o.on.free <- in
		return nil
	}
	o.aborted = o.aborted || !errors.Is(err, errUnprovable)
	if !o.abort(in) {
		return o.quarantine(in, batch, err)
	}
	o.on.broken <- in
	if errors.Is(err, errUnprovable) {
		return nil
	}
	if status, ok := errors.AsType[verbs.Status](err); ok && status != verbs.StatusFlushed && status != verbs.StatusRemoteAccess {
		o.on.handles.drop(o.spec.Peer) // the route may have changed
	}
	return err
}

func (o *Order) workRequests(batch []staged.Request) ([]verbs.DCWR, error) {
	wrs := make([]verbs.DCWR, len(batch), len(batch)+1) // and the closing READ
	for i, r := range batch {
		if !r.Within(o.spec.Window.Size) {
			return nil, ErrWindow
		}
		_, sge, err := o.local(r)
		if err != nil {
			return nil, err
		}
		wrs[i] = o.request(uint64(i), r.Op, sge, r.Offset)
		wrs[i].Unsignaled = i < len(batch)-1
	}
	return wrs, nil
}

func (o *Order) request(id uint64, op verbs.Opcode, local verbs.SGE, off uint64) verbs.DCWR {
	return verbs.DCWR{ID: id, Op: op, Local: local, Remote: verbs.Remote{Addr: o.spec.Window.Addr + off, Key: o.spec.Window.Key}, AH: o.h.ah,
		Target: o.spec.Peer.Target, Key: o.f.cfg.Key}
}

// runBatch runs a batch's work requests, with a closing READ behind its WRITEs.
func (o *Order) runBatch(ctx context.Context, in *initiator, batch []staged.Request, wrs []verbs.DCWR) error {
	closing, err := o.closingReadFor(in, batch)
	if err != nil {
		return err
	}
	if closing != nil {
		wrs[len(wrs)-1].Unsignaled = true
		wrs = append(wrs, closing.wr)
	}
	err = o.run(ctx, in, wrs...)
	if failed, ok := errors.AsType[requestError](err); err != nil && (!ok || failed.id != probeID) {
		return err
	}
	o.countBytes(batch)
	if closing == nil {
		return nil
	}
	return o.judge(closing, err)
}

// requestError is the error of the first work request that failed. Those before it have succeeded.
type requestError struct {
	error
	id uint64
}

func (e requestError) Unwrap() error { return e.error }

// run posts work requests and waits for the completion of the last, which follows all others. After an error some may be outstanding.
func (o *Order) run(ctx context.Context, in *initiator, wrs ...verbs.DCWR) error {
	if err := in.dci.Post(wrs...); err != nil {
		return err
	}
	o.count.requests.Add(int64(len(wrs)))
	var buf [pollDepth]verbs.Completion
	for {
		n, err := in.cq.Wait(ctx, buf[:])
		if err != nil && ctx.Err() != nil {
			return clientwait.Stopped(ctx)
		} else if err != nil {
			return err
		}
		for _, c := range buf[:n] {
			if err := o.on.port.ErrorOf(c); err != nil {
				return requestError{err, c.ID}
			}
			if c.ID == wrs[len(wrs)-1].ID {
				return nil
			}
		}
	}
}

func (o *Order) countBytes(batch []staged.Request) {
	for _, r := range batch {
		if r.Buf != nil && o.Reaches(r.Buf) {
			o.count.unstaged.Add(int64(r.Length))
		}
		if r.Op == verbs.OpRead {
			o.count.read.Add(int64(r.Length))
		} else {
			o.count.written.Add(int64(r.Length))
			o.written += int64(r.Length)
		}
	}
}

// abort stops what is posted and reports whether the adapter has let go of the memory.
func (o *Order) abort(in *initiator) bool {
	err := in.dci.Fail()
	if err == nil {
		err = in.drain(o.request(markID, verbs.OpWrite, verbs.SGE{}, 0))
	}
	return err == nil || in.destroy() == nil
}

// quarantine keeps the memory of an initiator that could not be stopped out of use until it is destroyed with its device.
func (o *Order) quarantine(in *initiator, batch []staged.Request, cause error) error {
	in.stuck.Store(true)
	in.kept.Add(batch)
	o.f.count.stuck.Add(1)
	o.on.event(EventStuck, cause)
	return fmt.Errorf("%w; %w", cause, staged.ErrStuck)
}
