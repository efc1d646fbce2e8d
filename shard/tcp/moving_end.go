package tcp

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
)

// errEnded is the answer of a write whose writer gave up.
var errEnded = errors.New("the writer ended")

// read is listen's goroutine for a writer with offers: it takes answers until the one that ends the write, hands that
// over at once, and stays while offers are open. Those that can no longer be answered are abandoned.
func (mv *moving) read(l *link, out chan<- ending) {
	defer close(mv.gone)
	told := false
	tell := func(e ending) {
		if mv.end(); !told {
			told = true
			out <- e
			mv.signal()
		}
	}
	for {
		e, more, err := mv.next(l)
		if err != nil {
			tell(ending{err: err})
			mv.abandon()
			return
		}
		if !more {
			tell(e)
		}
		if mv.finished() {
			tell(ending{err: errEnded})
			return
		}
	}
}

// next reads one answer; more says that it was about an offer.
func (mv *moving) next(l *link) (e ending, more bool, err error) {
	h, err := l.next()
	if err != nil {
		return e, false, unexpected(err)
	}
	switch h.kind {
	case kindPulled, kindRefused:
		parse := (*dec).done
		if h.kind == kindRefused {
			parse = (*dec).failed
		}
		rep, err := parseMeta(l.meta, parse)
		if err == nil {
			err = mv.answered(h.kind, rep)
		}
		return e, true, err
	case kindError:
		return parseEnding(h.kind, l.meta), false, nil
	}
	e = parseEnding(h.kind, l.meta)
	return e, false, e.err
}

// end lets nothing more be offered; the reader ends when the last open offer is answered.
func (mv *moving) end() {
	mv.mu.Lock()
	mv.mu.ended = true
	back := mv.mu.back
	mv.mu.back = nil
	mv.mu.Unlock()
	for _, x := range back {
		x.buf.Release()
	}
}

func (mv *moving) finished() bool {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	return mv.mu.ended && len(mv.mu.open) == 0
}

// pending reports whether the server may still read memory of this writer.
func (mv *moving) pending() bool {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	return len(mv.mu.open) > 0
}

// abandon ends the offers about which the server can no longer be heard.
func (mv *moving) abandon() {
	mv.mu.Lock()
	mv.mu.ended = true
	open := mv.mu.open
	mv.mu.open = nil
	mv.mu.Unlock()
	for _, x := range open {
		x.offer.Abandon()
		x.buf.Release()
	}
	mv.signal()
}

// offerTail offers the last cells with the commit behind them if that is set, or holds them to be sent; said reports the former.
func (w *writer) offerTail(ctx context.Context, op string, commit bool) (said bool, err error) {
	t := w.mv.tail
	if t == nil {
		return false, nil
	}
	w.mv.tail = nil
	defer t.buf.Release()
	for {
		n, err := w.offerNext(ctx, op, t.buf, t.data, t.crcs, commit)
		if err != nil || n == len(t.data) {
			return err == nil, err
		}
		if n == 0 {
			break
		}
		t.data, t.crcs = t.data[n:], t.crcs[n/shard.BlockSize:]
	}
	began := time.Now()
	if err := w.goInline(ctx, op); err != nil {
		return false, err
	}
	w.hold(t.data, t.crcs, 0)
	t.buf.Retain()
	w.bufs = append(w.bufs, t.buf)
	w.mv.m.count("tcp", len(t.data), time.Since(began))
	return false, nil
}

// dropTail lets go of cells that are not offered any more.
func (mv *moving) dropTail() {
	if t := mv.tail; t != nil {
		mv.tail = nil
		t.buf.Release()
	}
}

// commitMoved sends the commit behind the last offer, so that no round trip lies between them, and waits for what comes of
// both. Where an offer was refused the server ignores that commit: the cells are sent, and done is false.
func (w *writer) commitMoved(ctx context.Context, op string) (ack shard.Ack, done bool, err error) {
	mv := w.mv
	said, err := w.offerTail(ctx, op, true)
	if err != nil || mv.inline {
		return ack, false, err
	}
	if !said && !mv.refused() {
		mv.send.Lock()
		w.l.conn.SetWriteDeadline(time.Now().Add(time.Duration(remaining(ctx, w.p.c.cfg.OpTimeout))*time.Millisecond + farewellLimit))
		w.l.open()
		err = w.l.send(kindCommit, remaining(ctx, w.p.c.cfg.OpTimeout), nil)
		mv.send.Unlock()
		if err != nil {
			return ack, false, w.finish(ctx, op, err)
		}
	}
	for {
		var e ending
		select {
		case e = <-w.answer:
			w.answer = nil
		case <-mv.changed:
			if mv.allRefused() {
				return ack, false, w.goInline(ctx, op)
			}
			continue
		case <-ctx.Done():
			return ack, false, w.fail(oerr.Errorf(op, oerr.KindOf(ctx.Err()), "%s: %w", w.p.who, ctx.Err()))
		case <-w.ctx.Done():
			return ack, false, w.fail(oerr.Errorf(op, oerr.KindOf(w.ctx.Err()), "%s: %w", w.p.who, w.ctx.Err()))
		}
		if e = e.to(kindCommit); e.err != nil {
			return ack, false, w.finish(ctx, op, e.err)
		}
		if mv.pending() { // an acknowledgement of what was not pulled
			return ack, false, w.finish(ctx, op, fmt.Errorf("%w: an acknowledgement with offers open", errFrame))
		}
		w.committed()
		return e.ack, true, nil
	}
}

// committed gives the connection of a finished write back.
func (w *writer) committed() {
	if w.unbind() {
		w.p.checkin(w.l)
	} else {
		w.p.discard(w.l)
	}
	w.l = nil
	w.mv.end()
	w.succeed()
}

// allRefused reports whether an offer was refused and none is open any more.
func (mv *moving) allRefused() bool {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	return len(mv.mu.back) > 0 && len(mv.mu.open) == 0
}

// sayAbort sends the abort, once.
func (mv *moving) sayAbort(l *link) {
	mv.send.Lock()
	defer mv.send.Unlock()
	if mv.said {
		return
	}
	mv.said = true
	if l.sayAbort() != nil {
		l.close() // the reader sees that, and abandons
	}
}

// canceled runs when the writer's context ends: the server has to hear of it, but the connection is cut only when
// nothing is offered on it.
func (mv *moving) canceled(l *link) {
	mv.mu.Lock()
	mv.mu.ended = true
	open := len(mv.mu.open)
	mv.mu.Unlock()
	if open == 0 {
		l.close()
		return
	}
	mv.sayAbort(l)
}

// farewell gives the server up to cancelWait to say what became of the open offers.
func (mv *moving) farewell(l *link) {
	mv.end()
	if mv.finished() {
		l.close()
		<-mv.gone
		return
	}
	mv.sayAbort(l)
	timer := time.NewTimer(mv.m.c.word)
	defer timer.Stop()
	select {
	case <-mv.gone:
	case <-timer.C:
		l.close()
		<-mv.gone
	}
}
