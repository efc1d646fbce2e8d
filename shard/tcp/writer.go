package tcp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// holdLimit is the shard length, in bytes, up to which everything is held until Commit and sent at once.
const holdLimit = maxData

// writer sends one shard. Nothing is sent before there is a reason to: a shard of at most holdLimit, and the end of
// any other, waits (its buffers retained) for Commit or Pause, so that it takes one writev and one acknowledgement.
type writer struct {
	p    *peer
	ctx  context.Context // Create's: the writer dies with it
	spec shard.Spec

	meta []byte  // headers and checksums of held frames
	held []piece // frames not sent yet
	bufs []*shard.Buf
	done uint64 // bytes appended

	l      *link       // nil before the first flush
	unbind func() bool // ends the link's tie to ctx
	mv     *moving     // nil: cells travel on the connection
	answer chan ending // a streaming writer's answer, read by a goroutine; nil for a held one
	err    error       // why it ended; set once
	ended  bool

	pausedAt uint64           // bytes appended before the last pause; 0: the server has no paused writer
	id       ident.ID         // names it there
	unlease  func(abort bool) // nil before the first pause frame
}

// piece is one held frame: meta[from:to], then data.
type piece struct {
	from, to int
	data     []byte
}

// ending is the server's one answer to a write.
type ending struct {
	ack    shard.Ack
	paused bool  // it answers a pause, and acknowledges nothing
	err    error // farError, or the connection failed
}

// Create implements shard.Endpoint. Its errors, other than a bad spec, show in Append or Commit.
func (p *peer) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	w, err := p.create(ctx, spec)
	if err != nil {
		return nil, err
	}
	return w, nil
}

func (p *peer) create(ctx context.Context, spec shard.Spec) (*writer, error) {
	const op = "shard.tcp.create"
	if spec.Length == 0 || spec.Length%shard.Align != 0 || len(spec.Key) > maxKey {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "shard length %d, key of %d bytes: expected a positive multiple of %d, and at most %d", spec.Length, len(spec.Key), shard.Align, maxKey)
	}
	if err := ctx.Err(); err != nil {
		return nil, oerr.E(op, oerr.KindOf(err), err)
	}
	return &writer{p: p, ctx: ctx, spec: spec}, nil
}

// Append implements shard.Writer.
func (w *writer) Append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	const op = "shard.tcp.append"
	if w.ended {
		return w.endedError(op)
	}
	n := uint64(len(data))
	switch {
	case n == 0 || n > w.spec.Length-w.done || (n%shard.BlockSize != 0 && w.done+n != w.spec.Length):
		return w.fail(oerr.Errorf(op, oerr.InvalidArgument, "append of %d bytes at %d to a shard of %d", n, w.done, w.spec.Length))
	case len(crcs) != shard.Blocks(n):
		return w.fail(oerr.Errorf(op, oerr.Corrupt, "%d checksums for %d bytes, expected %d", len(crcs), n, shard.Blocks(n)))
	}
	w.done += n
	began := time.Now()
	if w.mv != nil && !w.mv.inline {
		var err error
		if data, crcs, err = w.offerAll(ctx, op, buf, data, crcs); err != nil || len(data) == 0 {
			return err
		}
	}
	hold := w.spec.Length <= holdLimit || w.done == w.spec.Length
	var ms uint32
	if !hold {
		ms = remaining(ctx, w.p.c.cfg.OpTimeout)
	}
	w.hold(data, crcs, ms)
	if hold {
		if buf != nil {
			buf.Retain()
			w.bufs = append(w.bufs, buf)
		}
	} else if err := w.flush(ctx, op); err != nil {
		return err
	}
	if w.mv != nil {
		w.mv.m.count("tcp", len(data), time.Since(began))
	}
	return nil
}

// AppendChecked implements shard.Writer. It is no different from Append.
func (w *writer) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

// hold cuts data into frames that the next write sends.
func (w *writer) hold(data []byte, crcs []uint32, ms uint32) {
	for len(data) > 0 {
		n, from := min(len(data), maxData), len(w.meta)
		blocks := shard.Blocks(uint64(n))
		w.meta = appendCRCs(openFrame(w.meta), crcs[:blocks])
		sealFrame(w.meta[from:], 0, kindData, ms, n)
		w.held = append(w.held, piece{from, len(w.meta), data[:n]})
		data, crcs = data[n:], crcs[blocks:]
	}
}

// early looks whether the server has given up already, and ends the writer if so.
func (w *writer) early(ctx context.Context, op string) error {
	if w.answer == nil {
		return nil
	}
	select {
	case e := <-w.answer:
		w.answer = nil
		if e.err == nil {
			e.err = fmt.Errorf("%w: an acknowledgement before the commit", errFrame)
		}
		return w.finish(ctx, op, e.err)
	default:
		return nil
	}
}

// connect makes sure that there is a link, tied to Create's context; first says that nothing was sent on it.
func (w *writer) connect(ctx context.Context) (first bool, err error) {
	if w.l != nil {
		return false, nil
	}
	l, err := w.p.checkout(ctx, false)
	if err != nil {
		return false, w.fail(err)
	}
	w.l, w.unbind = l, func() bool { return true }
	if w.ctx.Done() != nil && w.ctx != ctx { // begin ties it to ctx
		w.unbind = context.AfterFunc(w.ctx, l.close)
	}
	return true, nil
}

// flush sends what is held, with the create or resume frame in front on a new connection.
func (w *writer) flush(ctx context.Context, op string) error {
	if err := w.early(ctx, op); err != nil {
		return err
	}
	first, err := w.connect(ctx)
	if err != nil {
		return err
	}
	if first && w.ctx == ctx && w.ctx.Done() != nil { // the stream lives on after this call
		w.unbind = context.AfterFunc(w.ctx, w.l.close)
	}
	l := w.l
	stop := l.begin(ctx, w.p.c.cfg.OpTimeout)
	if !first {
		l.conn.SetReadDeadline(time.Time{}) // the answer comes when it comes; only Commit waits for it
	}
	err = w.write(ctx, first, 0)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	w.release()
	if err != nil {
		return w.finish(ctx, op, err)
	}
	if first {
		l.conn.SetReadDeadline(time.Time{})
		w.listen()
	}
	return nil
}

// write sends what is held; nothing else writes in between. last is kindCommit, kindPause or 0.
func (w *writer) write(ctx context.Context, first bool, last byte) error {
	if w.mv != nil {
		w.mv.send.Lock()
		defer w.mv.send.Unlock()
	}
	return w.l.write(w.frames(ctx, first, last))
}

// frames gathers what is to be written. The slices lie in l.out, w.meta and the caller's buffers.
func (w *writer) frames(ctx context.Context, first bool, last byte) net.Buffers {
	l := w.l
	l.out, l.iov = l.out[:0], l.iov[:0]
	whole := first && last == kindCommit && w.pausedAt == 0
	if first {
		life := remaining(w.ctx, maxDeadline)
		if whole { // one deadline for all of it
			life = min(life, remaining(ctx, w.p.c.cfg.OpTimeout))
		}
		w.opening(life)
	}
	split := len(l.out)
	if last != 0 {
		var ms uint32
		if !whole {
			ms = remaining(ctx, w.p.c.cfg.OpTimeout)
		}
		if l.out = openFrame(l.out); last == kindPause {
			l.out = append(l.out, w.id[:]...)
		}
		sealFrame(l.out, split, last, ms, 0)
	}
	if first {
		l.iov = append(l.iov, l.out[:split])
	}
	for _, x := range w.held {
		l.iov = append(l.iov, w.meta[x.from:x.to], x.data)
	}
	if last != 0 {
		l.iov = append(l.iov, l.out[split:])
	}
	return l.iov
}

// opening puts the writer's first frame on a connection into l.out, which is empty.
func (w *writer) opening(lifeMS uint32) {
	l := w.l
	if w.pausedAt > 0 {
		l.out = appendResumption(openFrame(l.out), &resumption{w.spec, w.id, w.pausedAt})
		sealFrame(l.out, 0, kindResume, 0, 0)
		return
	}
	l.out = appendSpec(openFrame(l.out), &w.spec)
	sealFrame(l.out, 0, kindCreate, lifeMS, 0)
}

// listen reads the answer while the writer is still sending: a drive that is full says so at once.
func (w *writer) listen() {
	w.answer = make(chan ending, 1)
	l, out := w.l, w.answer
	w.p.c.spawn(func() {
		if w.mv != nil && w.mv.gone != nil {
			w.mv.read(l, out)
			return
		}
		out <- readEnding(l)
	})
}

func readEnding(l *link) ending {
	h, err := l.next()
	if err != nil {
		return ending{err: unexpected(err)}
	}
	return parseEnding(h.kind, l.meta)
}

func parseEnding(kind byte, meta []byte) (e ending) {
	switch kind {
	case kindAck:
		e.ack, e.err = parseMeta(meta, (*dec).ack)
	case kindOK:
		e.paused = true
	case kindError:
		e.err = &farError{remoteError(meta)}
	default:
		e.err = fmt.Errorf("%w: read kind %d inside a write", errFrame, kind)
	}
	return e
}

// to returns e as the answer to a commit or a pause. Neither's answer passes for the other's.
func (e ending) to(kind byte) ending {
	if e.err == nil && e.paused != (kind == kindPause) {
		return ending{err: fmt.Errorf("%w: the wrong answer to kind %d", errFrame, kind)}
	}
	return e
}

// Commit implements shard.Writer.
func (w *writer) Commit(ctx context.Context) (shard.Ack, error) {
	const op = "shard.tcp.commit"
	switch {
	case w.ended:
		return shard.Ack{}, w.endedError(op)
	case w.done != w.spec.Length:
		return shard.Ack{}, w.fail(oerr.Errorf(op, oerr.InvalidArgument, "commit after %d bytes, expected %d", w.done, w.spec.Length))
	case w.ctx.Err() != nil:
		return shard.Ack{}, w.fail(oerr.E(op, oerr.KindOf(w.ctx.Err()), w.ctx.Err()))
	}
	if err := w.early(ctx, op); err != nil {
		return shard.Ack{}, err
	}
	if w.mv != nil && !w.mv.inline && w.pausedAt < w.done {
		if ack, done, err := w.commitMoved(ctx, op); done || err != nil {
			return ack, err
		}
	}
	ack, err := w.conclude(ctx, op, kindCommit)
	if err == nil {
		w.succeed()
	}
	return ack, err
}

// succeed ends the writer after its acknowledgement.
func (w *writer) succeed() {
	w.ended = true
	if w.unlease != nil {
		w.unlease(false)
	}
}

// conclude sends what is held and a commit or a pause, takes the answer, and gives the connection back.
func (w *writer) conclude(ctx context.Context, op string, kind byte) (shard.Ack, error) {
	first, err := w.connect(ctx)
	if err != nil {
		return shard.Ack{}, err
	}
	if kind == kindPause {
		w.lease()
	}
	l := w.l
	stop := l.begin(ctx, w.p.c.cfg.OpTimeout)
	err = w.write(ctx, first, kind)
	w.release()
	if err != nil {
		stop()
		return shard.Ack{}, w.finish(ctx, op, err)
	}
	var e ending
	if w.answer == nil {
		e = readEnding(l)
	} else {
		e = <-w.answer // ends by the deadline that begin has set
		w.answer = nil
	}
	e = e.to(kind)
	uncut := stop()
	var far *farError
	if e.err != nil && !errors.As(e.err, &far) {
		return shard.Ack{}, w.finish(ctx, op, e.err)
	}
	if w.unbind() && uncut {
		w.p.checkin(l)
	} else {
		w.p.discard(l)
	}
	w.l = nil
	if far != nil {
		return shard.Ack{}, w.fail(far.err)
	}
	return e.ack, nil
}

// finish ends the writer after err on its connection, which is closed: the far side drops the shard.
func (w *writer) finish(ctx context.Context, op string, err error) error {
	var far *farError
	isFar := errors.As(err, &far)
	l := w.l
	w.l = nil
	w.unbind()
	if isFar {
		w.part(l) // in the middle of a stream
		return w.fail(far.err)
	}
	if w.ctx.Err() != nil {
		ctx = w.ctx
	}
	w.p.broke(ctx, l, err)
	if w.answer != nil { // the server may have said why before it closed
		if e := <-w.answer; errors.As(e.err, &far) {
			w.answer = nil
			return w.fail(far.err)
		}
		w.answer = nil
	}
	return w.fail(connError(ctx, op, w.p.who, err))
}

// drain waits for the goroutine of listen, whose link is closed.
func (w *writer) drain() {
	if w.answer != nil {
		<-w.answer
		w.answer = nil
	}
}

// fail ends the writer with err.
func (w *writer) fail(err error) error {
	w.end(err)
	return err
}

func (w *writer) end(err error) {
	w.ended, w.err = true, err
	w.release()
	if w.mv != nil {
		w.mv.end()
		w.mv.dropTail()
	}
	if w.l != nil {
		w.unbind()
		l := w.l
		w.l = nil
		w.part(l)
	}
	if w.unlease != nil {
		w.unlease(true)
	}
}

// part leaves a connection that works, in the middle of a write. It waits only for this side's goroutine; where offers
// are open, another takes the connection over until they are answered.
func (w *writer) part(l *link) {
	if w.mv == nil || !w.mv.pending() {
		w.p.discard(l)
		w.drain()
		return
	}
	w.answer = nil // the reader's one message has room
	w.p.c.spawn(func() {
		w.mv.farewell(l)
		w.p.discard(l)
	})
}

func (w *writer) endedError(op string) error {
	if w.err != nil {
		return oerr.Wrap(op, w.err)
	}
	return oerr.E(op, oerr.InvalidArgument, fmt.Errorf("shard %s.%d was committed", w.spec.Blob, w.spec.Index))
}

// release lets go of what was held.
func (w *writer) release() {
	for i, b := range w.bufs {
		b.Release()
		w.bufs[i] = nil
	}
	w.bufs, w.held, w.meta = w.bufs[:0], w.held[:0], w.meta[:0]
}

// Abort implements shard.Writer: the connection is closed, and the far side drops the shard when it sees that.
// About a writer that has paused, it is told in the background.
func (w *writer) Abort(cause error) {
	if w.ended {
		return
	}
	if cause == nil {
		cause = context.Canceled
	}
	w.end(oerr.E("shard.tcp.abort", oerr.Canceled, cause))
}
