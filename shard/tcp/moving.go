package tcp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/shard"
)

// moving is what a writer needs to offer its cells instead of sending them. The server pulls and stores them in order
// and answers each offer; from the first that it refuses on, everything that was not pulled is sent on the connection.
//
// The writer's goroutine offers and sends; the goroutine of listen reads the answers and ends the offers. When the
// writer ends with offers open, the connection lives on until they are answered (farewell): only the server knows
// when nothing reads that memory any more.
type moving struct {
	m      *moved
	ctx    context.Context // the writer's
	inline bool            // the writer's goroutine's: nothing more is offered
	number uint64          // the writer's goroutine's: transfers offered
	tail   *tail           // the writer's goroutine's: what Commit is still to offer

	changed chan struct{} // capacity 1: an offer was answered, or the connection ended
	gone    chan struct{} // closed when the answers' reader has ended; nil before it began
	send    sync.Mutex    // frames are written whole
	said    bool          // guarded by send: the abort was sent
	mu      struct {
		sync.Mutex
		open   []*offered // not answered, in order
		back   []*offered // refused, in order: a run at the end of what was offered
		ended  bool       // nothing is offered any more; the reader ends when nothing is open
		reason shard.Reason
	}
}

// offered is one open or refused offer with what the writer needs to send it.
type offered struct {
	transfer uint64
	offer    shard.Offer
	buf      *shard.Buf
	data     []byte
	crcs     []uint32
	began    time.Time
}

func newMoving(ctx context.Context, m *moved) *moving {
	return &moving{m: m, ctx: ctx, changed: make(chan struct{}, 1)}
}

// maxBatch is the most bytes that are offered in one write.
const maxBatch = maxOffers * maxData

// tail is a shard's last cells. They are offered by Commit, in one write with the commit: a message less for each shard.
type tail struct {
	buf  *shard.Buf // retained
	data []byte
	crcs []uint32
}

// offerAll offers data, except for the shard's last maxBatch bytes or fewer, and returns what could not be offered.
func (w *writer) offerAll(ctx context.Context, op string, buf *shard.Buf, data []byte, crcs []uint32) ([]byte, []uint32, error) {
	for len(data) > 0 {
		end := len(data)
		if w.done == w.spec.Length && buf != nil && !w.mv.refused() {
			if end = (end - 1) / maxBatch * maxBatch; end == 0 {
				buf.Retain()
				w.mv.tail = &tail{buf, data, crcs}
				return nil, nil, nil
			}
		}
		n, err := w.offerNext(ctx, op, buf, data[:end], crcs, false)
		if err != nil {
			return nil, nil, err
		}
		if n == 0 {
			return data, crcs, w.goInline(ctx, op)
		}
		data, crcs = data[n:], crcs[shard.Blocks(uint64(n)):]
	}
	return nil, nil, nil
}

// offerNext offers up to maxBatch bytes of data in one write, so that the server can pull them together, and returns how
// many. Zero means that nothing can be offered. If commit is set and nothing is left, the commit follows in that write.
func (w *writer) offerNext(ctx context.Context, op string, buf *shard.Buf, data []byte, crcs []uint32, commit bool) (n int, err error) {
	mv := w.mv
	size := min(len(data), maxBatch)
	if err := w.waitOffers(ctx, op, (maxBatch-size)/maxData); err != nil || mv.refused() {
		return 0, err
	}
	var batch []*offered
	for piece := range slices.Chunk(data[:size], maxData) {
		o, err := mv.offer(ctx, buf, piece)
		if err != nil && n == 0 {
			mv.fellBack(ctx, shard.ReasonOf(err))
			return 0, nil
		} else if err != nil {
			break // the next call tries this piece again
		}
		mv.number++
		batch = append(batch, &offered{mv.number, o, buf, piece, crcs[n/shard.BlockSize:][:shard.Blocks(uint64(len(piece)))], time.Now()})
		n += len(piece)
	}
	return n, w.sendOffers(ctx, op, batch, commit && n == len(data))
}

func (mv *moving) offer(ctx context.Context, buf *shard.Buf, data []byte) (shard.Offer, error) {
	if buf == nil {
		return nil, shard.Unmoved("shard.tcp.offer", shard.ReasonUnregistered, "no buffer")
	}
	return mv.m.c.cfg.Mover.Offer(ctx, mv.m.node, buf, data)
}

// sendOffers sends offers, with the create frame in front the first time and the commit behind the last.
func (w *writer) sendOffers(ctx context.Context, op string, batch []*offered, commit bool) error {
	mv := w.mv
	first, err := w.connect(ctx)
	if first {
		w.unbind() // closing the link would abandon the offers; canceled takes over below
		if w.ctx.Err() != nil {
			mv.end() // the link may be closed already
		}
	}
	mv.send.Lock() // before add, so that an abort cannot overtake the offers that it is about
	if err != nil || !mv.add(batch) {
		mv.send.Unlock()
		for _, x := range batch {
			x.offer.Withdraw()
		}
		if err != nil {
			return err
		}
		return w.overtaken(ctx, op)
	}
	l := w.l
	l.conn.SetWriteDeadline(time.Now().Add(min(w.p.c.cfg.OpTimeout, time.Duration(remaining(ctx, w.p.c.cfg.OpTimeout))*time.Millisecond) + farewellLimit))
	l.out = l.out[:0]
	if first {
		w.opening(remaining(w.ctx, maxDeadline))
	}
	for _, x := range batch {
		at := len(l.out)
		l.out = appendOffer(openFrame(l.out), &offer{x.transfer, uint32(len(x.data)), x.crcs, x.offer.Descriptor()})
		sealFrame(l.out, at, kindOffer, remaining(ctx, w.p.c.cfg.OpTimeout), 0)
	}
	if commit {
		at := len(l.out)
		l.out = openFrame(l.out)
		sealFrame(l.out, at, kindCommit, remaining(ctx, w.p.c.cfg.OpTimeout), 0)
	}
	_, err = l.conn.Write(l.out)
	mv.send.Unlock()
	if first {
		l.conn.SetReadDeadline(time.Time{})
		w.unbind = context.AfterFunc(w.ctx, func() { mv.canceled(l) })
		mv.gone = make(chan struct{})
		w.listen()
	}
	if err != nil {
		return w.finish(ctx, op, err)
	}
	return nil
}

// overtaken ends the writer with the answer that came while it was about to offer.
func (w *writer) overtaken(ctx context.Context, op string) error {
	if err := w.ctx.Err(); err != nil {
		return w.fail(oerr.Errorf(op, oerr.KindOf(err), "%s: %w", w.p.who, err))
	}
	if w.answer == nil {
		return w.finish(ctx, op, errors.New("the connection ended"))
	}
	e := <-w.answer
	w.answer = nil
	if e.err == nil {
		e.err = fmt.Errorf("%w: an acknowledgement before the commit", errFrame)
	}
	return w.finish(ctx, op, e.err)
}

// waitOffers waits until at most n offers are open, or one was refused.
func (w *writer) waitOffers(ctx context.Context, op string, n int) error {
	mv := w.mv
	for {
		if err := w.early(ctx, op); err != nil {
			return err
		}
		mv.mu.Lock()
		open, refused := len(mv.mu.open), len(mv.mu.back) > 0
		mv.mu.Unlock()
		if open <= n || (refused && n > 0) {
			return nil
		}
		select {
		case <-mv.changed:
		case <-ctx.Done():
			return w.fail(oerr.Errorf(op, oerr.KindOf(ctx.Err()), "%s: offered cells are not pulled: %w", w.p.who, ctx.Err()))
		case <-w.ctx.Done():
			return w.fail(oerr.Errorf(op, oerr.KindOf(w.ctx.Err()), "%s: %w", w.p.who, w.ctx.Err()))
		}
	}
}

// goInline waits for the answers to all offers and sends what was refused; from here on the writer is an ordinary one.
func (w *writer) goInline(ctx context.Context, op string) error {
	mv := w.mv
	if err := w.waitOffers(ctx, op, 0); err != nil {
		return err
	}
	mv.inline = true
	mv.mu.Lock()
	back, reason := mv.mu.back, mv.mu.reason
	mv.mu.back = nil
	mv.mu.Unlock()
	defer func() {
		for _, x := range back {
			x.buf.Release()
		}
	}()
	if w.p.c.cfg.Require {
		return w.fail(mv.m.required(op, reason))
	}
	for _, x := range back {
		w.hold(x.data, x.crcs, remaining(ctx, w.p.c.cfg.OpTimeout))
	}
	if len(back) == 0 {
		return nil
	}
	began := time.Now()
	if err := w.flush(ctx, op); err != nil {
		return err
	}
	for _, x := range back {
		mv.m.count("tcp", len(x.data), time.Since(began))
	}
	return nil
}

// add makes the offers open; false when nothing may be offered any more.
func (mv *moving) add(batch []*offered) bool {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	if mv.mu.ended {
		return false
	}
	for _, x := range batch {
		x.buf.Retain()
	}
	mv.mu.open = append(mv.mu.open, batch...)
	return true
}

func (mv *moving) refused() bool {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	return len(mv.mu.back) > 0
}

// fellBack counts the writer's first reason, unless the call or the writer has been cancelled.
func (mv *moving) fellBack(ctx context.Context, reason shard.Reason) {
	mv.mu.Lock()
	first := mv.mu.reason == shard.ReasonNone
	if first {
		mv.mu.reason = reason
	}
	mv.mu.Unlock()
	if first && ended(mv.ctx) == nil {
		mv.m.fellBack(ctx, reason)
	}
}

// answered takes the server's word about the oldest open offer.
func (mv *moving) answered(kind byte, rep report) error {
	mv.mu.Lock()
	if len(mv.mu.open) == 0 {
		mv.mu.Unlock()
		return fmt.Errorf("%w: an answer to transfer %d, which is not open", errFrame, rep.transfer)
	}
	x := mv.mu.open[0]
	err := nextIs(rep.transfer, x.transfer)
	if err == nil && kind == kindPulled && len(mv.mu.back) > 0 {
		err = fmt.Errorf("%w: transfer %d was pulled after one that was refused", errFrame, rep.transfer)
	}
	if err != nil {
		mv.mu.Unlock()
		return err
	}
	mv.mu.open = mv.mu.open[1:]
	keep := kind == kindRefused && !mv.mu.ended
	if keep {
		mv.mu.back = append(mv.mu.back, x)
	}
	mv.mu.Unlock()
	x.offer.Withdraw()
	if kind == kindPulled {
		mv.m.count("rdma", len(x.data), time.Since(x.began))
	} else if keep {
		mv.fellBack(mv.ctx, rep.reason)
	}
	if !keep {
		x.buf.Release()
	}
	mv.signal()
	return nil
}

func (mv *moving) signal() {
	retry.Signal(mv.changed)
}
