package s3

import (
	"context"
	"time"

	"objstore/blob/read"
	"objstore/internal/edge/clientwait"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/s3/apierr"
	"objstore/s3/rdma"
)

const (
	// maxRDMAAdmitWait bounds how long an RDMA PUT queues for the engine's buffers.
	maxRDMAAdmitWait = 5 * time.Minute
	// rdmaStartTime is what a request that has queued keeps of rdmaTimeLeft, to start its transfer.
	rdmaStartTime = 3 * time.Second
)

// rdmaTimeLeft is how much longer a transfer may start. It needs no guard, which comes after the queues.
func (q *request) rdmaTimeLeft() time.Duration {
	cfg := clientwait.Config{Began: q.access.arrived, Timeout: q.h.cfg.RDMA.ClientTimeout}
	if stated, err := rdma.ParseTimeout(q.r.Header[rdma.HeaderTimeout]); err == nil {
		cfg.Timeout = stated
	}
	return time.Until(clientwait.New(cfg).Deadline())
}

// rdmaQueueLimit is how many RDMA transfers may run or wait at once. A quarter of the requests stay free for HTTP.
func rdmaQueueLimit(maxRequests int) int { return maxRequests - maxRequests/4 }

// guardRDMA returns the context for an RDMA transfer, which tells the transport how long the client waits.
func (q *request) guardRDMA() (context.Context, error) {
	if !q.hasRDMAToken() {
		return q.ctx(), nil
	}
	cfg := clientwait.Config{Began: q.start, Timeout: q.h.cfg.RDMA.ClientTimeout, Connection: clientConnection(q.r)}
	if values := q.r.Header[rdma.HeaderTimeout]; values != nil {
		timeout, err := rdma.ParseTimeout(values)
		if err != nil {
			return nil, apierr.Errorf(apierr.InvalidArgument, "%s", err).With("ArgumentName", "x-amz-rdma-timeout")
		}
		cfg.Timeout, cfg.Stated = timeout, true
	}
	q.rdma.guard = clientwait.New(cfg)
	return clientwait.NewContext(q.ctx(), q.rdma.guard), nil
}

// queueRDMA takes a place in the queue for an accepted transfer; closeRDMA gives it back.
func (q *request) queueRDMA() error {
	var ok bool
	if q.rdma.queued, ok = q.h.rdmaQueue.TryAcquire(q.caller.Caller, 1); ok {
		return nil
	}
	return q.declineRDMA(rdma.ReasonQueue, &rdma.Refusal{Reason: rdma.ReasonQueue, Overload: true}, 0)
}

// admitWait is how long a PUT may wait for the engine's buffers: for as long as its body could still be read.
func admitWait(g *clientwait.Guard) time.Duration {
	if g.Extensible() {
		return maxRDMAAdmitWait
	}
	return min(max(time.Until(g.Deadline()), time.Millisecond), maxRDMAAdmitWait)
}

// writeRangeInTime writes a GET's body to the mover.
func (q *request) writeRangeInTime(obj *object.Object, m rdma.Mover, s span) error {
	return q.writeInTime(func(ctx context.Context) error { return obj.WriteRange(ctx, moverClient(m), s.off, s.n) })
}

// moverClient gives the engine every way in which the mover can send.
func moverClient(m rdma.Mover) read.Client {
	return read.Client{Writer: m, DMA: m.DMA(), Placer: m.Placer()}
}

// writeInTime runs a write to the mover. It stops waiting for the engine once nothing may be posted any more,
// so that the client gets its decline before it times out.
func (q *request) writeInTime(write func(context.Context) error) error {
	ctx, cancel := context.WithCancel(q.ctx()) // not a deadline, which the engine would hold against a drive
	defer cancel()
	guard := q.rdma.guard
	if !guard.Extensible() {
		defer time.AfterFunc(guard.Deadline().Sub(q.h.now()), cancel).Stop()
	}
	err := write(ctx)
	if oerr.Is(err, oerr.Canceled) && q.ctx().Err() == nil && ctx.Err() != nil {
		return rdma.Late(err)
	}
	return err
}

// unlockInTime fetches the keys of a read. If the KMS is slow, an RDMA client is declined in time.
func (q *request) unlockInTime(unlock func(context.Context) error) error {
	if !q.servesRDMA() {
		return unlock(q.ctx())
	}
	return q.writeInTime(unlock)
}
