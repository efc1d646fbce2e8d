package dc

import (
	"context"
	"io"

	"objstore/internal/edge/clientwait"
	"objstore/shard/internal/clientport"
	"objstore/shard/internal/rdmadev"
	"objstore/shard/internal/staged"
)

// Order is one transfer to or from a window. It holds an address handle; staging memory and an initiator are borrowed
// only while bytes move. One goroutine owns it. It is a reader of the window (PUT) or a writer to it (GET), never both.
type Order struct {
	f      *Fabric
	on     *device
	hold   *rdmadev.Hold
	h      *handle
	spec   Spec
	caller string // the peer's address, for its shares
	slots  *StagingShare
	count  *counts
	stream *staged.Stream

	ctx    context.Context // ends when the client has gone, the device has failed, or the Budget is spent
	cancel context.CancelFunc

	posted  bool  // something of the order was handed to the adapter
	aborted bool  // a batch failed after it was posted
	written int64 // bytes that the client has acknowledged
	closed  bool
}

func newOrder(ctx context.Context, d *device, hold *rdmadev.Hold, h *handle, s Spec) *Order {
	o := &Order{f: d.f, on: d, hold: hold, h: h, spec: s, count: d.f.countsFor(s.Peer)}
	o.caller = s.Peer.Address()
	o.slots = o.f.Staging().ShareOf(o.caller)
	guard := s.guard(ctx)
	unlimit := func() {}
	if s.Budget > 0 {
		ctx, unlimit = context.WithDeadline(ctx, s.Began.Add(s.Budget))
	}
	ctx, end := context.WithCancelCause(ctx)
	unfollow := context.AfterFunc(d.Context(), func() { end(clientport.DownBecause(context.Cause(d.Context()))) })
	o.ctx, o.cancel = ctx, func() {
		unfollow()
		end(nil)
		unlimit()
	}
	o.stream = staged.New(ctx, staged.Config{Link: o.executeInTurn, Pool: o.slots, Guard: guard, Window: s.Window.Size, Chunk: slotSize,
		Repeatable: true, BatchBytes: d.batchBytes, QueueDepth: o.f.cfg.sendDepth() - reservedDepth})
	return o
}

// guard returns the request's guard. With a Budget, it returns one that permits posting for exactly that long.
func (s *Spec) guard(ctx context.Context) *clientwait.Guard {
	if s.Budget > 0 {
		return clientwait.New(clientwait.Config{Began: s.Began.Add(s.Budget - PostWindow)})
	}
	return clientwait.FromContext(ctx, s.Began)
}

// Write copies p and sends what fills a slot. It returns when p may be reused; that the bytes have arrived is what
// Close says. An error is final.
func (o *Order) Write(p []byte) (int, error) { return o.stream.Write(p) }

// At makes off the place in the window of the next byte that is written. What was written before is sent.
func (o *Order) At(off uint64) error { return o.stream.At(off) }

// Read gives the window's next bytes, in order; io.EOF after its last, which closes the order. An error is final.
func (o *Order) Read(p []byte) (int, error) {
	n, err := o.stream.Read(p)
	if err == io.EOF {
		if err := o.Close(); err != nil {
			return n, err
		}
	}
	return n, err
}

// Close ends the order. A writer's last bytes are sent first. When it returns nothing is posted any more and, with a
// nil error, every byte that was written has been acknowledged, and read back where that was due. It may be called
// again, and then returns the same.
func (o *Order) Close() error {
	err := o.stream.Close()
	if o.closed {
		return err
	}
	o.closed = true
	if staged.Overloaded(err) {
		o.count.busy.Add(1)
	}
	o.cancel()
	o.slots.Close()
	o.on.handles.release(o.h)
	o.hold.Release()
	o.f.ports.Leave()
	return err
}

// Written returns, after Close, how many written bytes the client's adapter has acknowledged.
func (o *Order) Written() int64 { return o.written }

// Settled reports, after Close, whether the client's adapter has acknowledged all that was posted.
// Stopping an initiator does not recall the packets that it has already sent.
func (o *Order) Settled() bool { return o.closed && !o.aborted }

// Partition returns the InfiniBand partition of the order's port. It is zero on Ethernet.
func (o *Order) Partition() Partition { return o.on.port.Status().State.Partition() }
