package rdma

import (
	"context"
	"errors"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard"
)

// retire takes the endpoint out of service, once; the rest happens on a goroutine of its own, in an order that loses no
// completion: queue pairs to ERR, so that the device stops and flushes; the completions in; queue pairs destroyed, so
// that the other side's READs find nothing; then memory is given back.
func (e *endpoint) retire(reason shard.Reason) {
	e.mu.Lock()
	if e.mu.retired {
		e.mu.Unlock()
		return
	}
	e.mu.retired, e.mu.reason = true, reason
	if e.mu.posted == 0 {
		close(e.mu.drained)
	}
	e.mu.Unlock()
	e.p.lost(e, reason)
	go e.bury()
}

func (e *endpoint) bury() {
	defer e.r.f.wg.Done()
	e.countStopped()
	for _, qp := range e.qps {
		if err := qp.Fail(); err != nil {
			e.r.f.event(Event{Kind: "async", Rail: e.r.cfg.String(), Peer: e.p.node, Err: err})
		}
	}
	if e.polling != nil {
		limit := time.NewTimer(drainLimit)
		select {
		case <-e.mu.drained:
		case <-limit.C:
			e.r.n.undrained.Add(1)
		}
		limit.Stop()
	}
	destroyed := e.persist(e.destroy)
	e.cancel()
	if e.polling != nil {
		<-e.polling
	}
	if !destroyed { // what it may touch stays out of circulation
		return
	}
	e.free()
	if e.cq == nil || e.persist(e.cq.Close) {
		e.hold.Release()
	}
}

// destroy destroys the queue pairs that are left.
func (e *endpoint) destroy() error {
	for ; e.ended < len(e.qps); e.ended++ {
		if err := e.qps[e.ended].Close(); err != nil {
			return err
		}
		e.r.n.qps.Add(-1)
	}
	return nil
}

// persist calls f until it has worked: one try has a deadline of its own, and a device that has stopped answering may never
// destroy anything. Once the Fabric is closed, it gives up after a few tries more and reports false.
func (e *endpoint) persist(f func() error) bool {
	first := e.r.f.cfg.RetryPause / 2
	wait, late := first, 0
	for tries := 0; ; tries++ {
		err := f()
		if err == nil {
			return true
		}
		if tries == 0 {
			e.hold.Quarantine(err)
			e.r.reportStuck(err)
		}
		if retry.Pause(e.r.f.ctx, wait) {
			wait = retry.Next(wait, first, maxCooldown)
			continue
		}
		if late++; late == closingTries {
			return false
		}
		retry.Pause(context.Background(), first)
	}
}

// free gives back what the queue pairs could touch, now that they are destroyed.
func (e *endpoint) free() {
	e.mu.Lock()
	for id := range e.mu.slots {
		if e.mu.slots[id].tr != nil { // it completes nowhere, and touches nothing
			e.freeLocked(uint32(id), shard.ReasonStalled, oerr.E("rdma.pull", oerr.Unavailable, errDestroyed))
		}
	}
	abandoned := e.mu.abandoned
	e.mu.abandoned = nil
	close(e.gone)
	e.mu.Unlock()
	for _, o := range abandoned {
		o.free()
	}
}

// countStopped counts the queue pairs that the device has stopped already although nothing of this side has failed on
// them: it refused what the other node asked. Nothing else tells: a device that answers does not complete anything here,
// and not every driver has an event for it.
func (e *endpoint) countStopped() {
	e.mu.Lock()
	failed := e.mu.cause != shard.ReasonNone
	e.mu.Unlock()
	if failed || e.polling == nil {
		return
	}
	stopped := uint64(0)
	for _, qp := range e.qps {
		if s, err := qp.State(); err == nil && s == verbs.StateErr {
			stopped++
		}
	}
	if stopped == 0 {
		return
	}
	e.r.n.stopped.Add(stopped)
	e.r.f.event(Event{Kind: "refused_access", Rail: e.r.cfg.String(), Peer: e.p.node,
		Err: oerr.Errorf("rdma.retire", oerr.PermissionDenied, "the device stopped %d queue pairs because of what node %d asked of this one's memory", stopped, e.p.node)})
}

var errDestroyed = errors.New("the queue pair was destroyed under it")

// abandon keeps an offer's memory until the endpoint is gone.
func (e *endpoint) abandon(o *offer) {
	e.mu.Lock()
	select {
	case <-e.gone:
		e.mu.Unlock()
		o.free()
		return
	default:
	}
	e.mu.abandoned = append(e.mu.abandoned, o)
	e.mu.Unlock()
	e.r.n.abandoned.Add(1)
	e.retire(shard.ReasonEnded)
}
