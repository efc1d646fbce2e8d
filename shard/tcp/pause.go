package tcp

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// DefaultRenewEvery is the default of Config.RenewEvery.
const DefaultRenewEvery = 20 * time.Second

// Pause implements shard.Writer.
func (w *writer) Pause(ctx context.Context) error {
	const op = "shard.tcp.pause"
	switch {
	case w.ended:
		return w.endedError(op)
	case w.ctx.Err() != nil:
		return w.fail(oerr.E(op, oerr.KindOf(w.ctx.Err()), w.ctx.Err()))
	case w.done == w.pausedAt:
		return nil // it holds nothing
	}
	if err := w.settleOffers(ctx, op); err != nil {
		return err
	}
	if _, err := w.conclude(ctx, op, kindPause); err != nil {
		return err
	}
	w.pausedAt = w.done
	if old := w.mv; old != nil { // offers belong to a connection; a fallback lasts for the shard
		w.mv = newMoving(w.ctx, old.m)
		w.mv.inline = old.inline
	}
	return nil
}

// settleOffers returns when everything that was appended has been pulled, sent, or is held.
func (w *writer) settleOffers(ctx context.Context, op string) error {
	if w.mv == nil || w.mv.inline {
		return w.early(ctx, op)
	}
	if _, err := w.offerTail(ctx, op, false); err != nil {
		return err
	}
	if err := w.waitOffers(ctx, op, 0); err != nil || !w.mv.refused() {
		return err
	}
	return w.goInline(ctx, op)
}

// lease names the writer for the server, before its first pause frame is sent.
func (w *writer) lease() {
	if w.unlease != nil {
		return
	}
	id, p := ident.New(), w.p
	p.addLease(id)
	stop := context.AfterFunc(w.ctx, func() { p.endLease(id, true) })
	w.id, w.unlease = id, func(abort bool) {
		stop()
		p.endLease(id, abort)
	}
}

// leases are the writers that have paused on one peer and not ended.
//
// The server drops an ordinary writer when its connection ends. A paused one has none, and its S3
// client may be silent for any time. So the server keeps it only while this node renews it. If an
// abort is lost or this node dies, the writer expires.
//
// A fixed expiry would have to exceed the slowest client's silence. For that long, a lost abort
// would block the shard's repair, and a dead gateway would keep its share. Renewals do not extend
// the write's deadline, which is at most maxDeadline.
type leases struct {
	sync.Mutex
	live    map[ident.ID]struct{}
	aborted []ident.ID    // the server has not been told yet
	wake    chan struct{} // capacity 1; nil while tendLeases does not run
}

func (p *peer) addLease(id ident.ID) {
	l := &p.leases
	l.Lock()
	defer l.Unlock()
	if l.wake == nil {
		wake := make(chan struct{}, 1)
		l.live, l.wake = map[ident.ID]struct{}{}, wake
		p.c.spawn(func() { p.tendLeases(wake) })
	}
	l.live[id] = struct{}{}
}

// endLease stops renewing a writer. With abort, the server is told in the background.
func (p *peer) endLease(id ident.ID, abort bool) {
	l := &p.leases
	l.Lock()
	defer l.Unlock()
	if _, ok := l.live[id]; ok && abort {
		l.aborted = append(l.aborted, id)
		retry.Signal(l.wake)
	}
	delete(l.live, id)
}

// tendLeases sends aborts and renewals until there are no leases, or the client is closed.
func (p *peer) tendLeases(wake <-chan struct{}) {
	l, tick := &p.leases, time.NewTicker(p.c.cfg.RenewEvery)
	defer tick.Stop()
	for more := true; more; {
		renew := false
		select {
		case <-wake:
		case <-tick.C:
			renew = true
		case <-p.c.ctx.Done():
			return
		}
		var live []ident.ID
		l.Lock()
		aborted := l.aborted
		l.aborted = nil
		if renew {
			live = slices.Collect(maps.Keys(l.live))
		}
		if more = len(l.live) > 0; !more {
			l.wake = nil
		}
		l.Unlock()
		p.sendLeases(renewal{keep: true, ids: live})
		p.sendLeases(renewal{ids: aborted})
	}
}

// sendLeases sends r once. A lost renewal is followed by the next, and a lost abort by expiry.
func (p *peer) sendLeases(r renewal) {
	for ids := range slices.Chunk(r.ids, maxRenewals) {
		ctx, cancel := context.WithTimeout(p.c.ctx, DefaultRenewEvery)
		err := p.do(ctx, "shard.tcp.renew", func(l *link) error {
			l.open()
			l.out = appendRenewal(l.out, renewal{r.keep, ids})
			if err := l.send(kindRenew, 0, nil); err != nil {
				return err
			}
			_, err := answer(l, kindOK)
			return err
		})
		cancel()
		if err != nil {
			return
		}
	}
}
