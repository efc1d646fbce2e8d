package tcp

import (
	"context"
	"fmt"
	"slices"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
)

// pulling is the part of a write whose cells are offered: they are pulled as the offers come, at most maxOffers at one
// time, and stored and answered in order by one goroutine. The connection's own goroutine, which reads, waits until
// that one has nothing left before it does or says anything else.
//
// A pull holds a receive buffer while another of the same writer may wait for one. That cannot lock up: a pull that runs
// ends by itself, and the drive takes what was pulled, whatever waits.
type pulling struct {
	in     *incoming
	ctx    context.Context
	cancel context.CancelFunc
	queue  chan *pull    // capacity maxOffers
	idle   chan struct{} // one message for each answer
	open   int           // the reader's: answers awaited
	closed chan struct{} // the goroutine has ended
	reason shard.Reason  // the goroutine's: why nothing more is taken

	answers []byte // the goroutine's: frames that have not been sent
	unsent  int    // how many; less than maxOffers between offers
}

// pull is one offer being fetched.
type pull struct {
	h      header
	o      offer
	first  uint64 // block
	buf    *shard.Buf
	reason shard.Reason
	more   bool          // further frames arrived together with this offer
	done   chan struct{} // closed when nothing writes to buf any more
}

func newPulling(in *incoming) *pulling {
	p := &pulling{in: in, queue: make(chan *pull, maxOffers), idle: make(chan struct{}, maxOffers), closed: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(in.ctx)
	go p.run()
	return p
}

// offered takes one offer. The error is the connection's.
func (in *incoming) offered(h header) error {
	o, err := parseMeta(in.c.l.meta, (*dec).offer)
	if err != nil {
		return err
	}
	o.descriptor = slices.Clone(o.descriptor)
	if in.pulls == nil {
		in.pulls = newPulling(in)
	}
	p := in.pulls
	for p.open >= maxOffers || len(p.idle) > 0 { // an answer may have been read before it is counted here
		<-p.idle
		p.open--
	}
	in.transfer++
	if err := nextIs(o.transfer, in.transfer); err != nil {
		return err
	}
	n := uint64(o.n)
	if n > in.spec.Length-in.claimed || in.claimed%shard.BlockSize != 0 {
		return fmt.Errorf("%w: offer of %d bytes at %d of a shard of %d", errFrame, n, in.claimed, in.spec.Length)
	}
	x := &pull{h: h, o: o, first: in.claimed / shard.BlockSize, more: in.c.l.br.Buffered() > 0, done: make(chan struct{})}
	in.claimed += n
	p.open++
	p.start(x)
	p.queue <- x
	return nil
}

// start fetches x on a goroutine of its own.
func (p *pulling) start(x *pull) {
	c := p.in.c
	switch {
	case c.s.cfg.Mover == nil:
		x.reason = shard.ReasonPeer
	case p.in.failed.Load():
		x.reason = shard.ReasonEnded
	}
	if x.reason != shard.ReasonNone {
		close(x.done)
		return
	}
	ctx, cancel := c.context(p.ctx, x.h)
	buf, err := c.s.pool.Get(ctx, int(x.o.n))
	if err != nil {
		cancel()
		x.reason = shard.ReasonPermit
		close(x.done)
		return
	}
	x.buf = buf
	go func() {
		defer close(x.done)
		defer cancel()
		if err := c.s.cfg.Mover.Pull(ctx, c.node, x.o.descriptor, buf.B); err != nil {
			x.reason = shard.ReasonOf(err)
		} else if err := shard.CheckBlocks(p.in.spec.Blob, p.in.spec.Index, x.first, buf.B, x.o.crcs); err != nil {
			x.reason = shard.ReasonChecksum // perhaps late or foreign bytes: the client sends them again
		}
	}()
}

// run answers the offers in order. While any is unanswered nobody else writes to the connection or uses the store.
func (p *pulling) run() {
	defer close(p.closed)
	for x := range p.queue {
		<-x.done
		p.answer(x)
		if x.buf != nil {
			x.buf.Release()
		}
		// Offers that arrived together are answered together. Holding an answer for a later offer would stall the client.
		if !x.more || len(p.queue) == 0 || p.unsent == maxOffers {
			p.flush()
		}
		p.idle <- struct{}{}
	}
}

func (p *pulling) answer(x *pull) {
	in, c := p.in, p.in.c
	if p.reason == shard.ReasonNone && x.reason == shard.ReasonNone && !in.failed.Load() {
		ctx, cancel := c.context(p.ctx, x.h)
		err := shard.AppendChecked(ctx, in.w, x.buf, x.buf.B, x.o.crcs)
		cancel()
		if err == nil {
			n := uint64(x.o.n)
			in.done += n
			c.s.n.bytesWritten.Add(n)
			p.add(kindPulled, report{transfer: x.o.transfer})
			return
		}
		p.flush()
		p.broke(in.refuse(err)) // the one answer of this write; what it says about the offer follows
		x.reason = shard.ReasonEnded
	}
	if p.reason == shard.ReasonNone {
		p.reason = max(x.reason, shard.ReasonOther)
	}
	p.add(kindRefused, report{x.o.transfer, p.reason})
}

// add queues an answer for flush.
func (p *pulling) add(kind byte, r report) {
	p.answers = appendReport(p.answers, kind, r)
	p.unsent++
}

// flush sends the queued answers in one write.
func (p *pulling) flush() {
	if p.unsent == 0 {
		return
	}
	p.in.c.writeDeadline()
	_, err := p.in.c.l.conn.Write(p.answers)
	p.answers, p.unsent = p.answers[:0], 0
	p.broke(err)
}

// broke ends the connection when an answer could not be written; the reader sees that.
func (p *pulling) broke(err error) {
	if err != nil {
		p.in.c.l.close()
	}
}

// settle waits until every offer is answered.
func (p *pulling) settle() {
	for p.open > 0 {
		<-p.idle
		p.open--
	}
	p.in.claimed = p.in.done
}

// close ends the goroutine; pulls that run are cancelled and waited for.
func (p *pulling) close() {
	p.cancel()
	close(p.queue)
	for {
		select {
		case <-p.idle:
		case <-p.closed:
			return
		}
	}
}

// settled waits for the pulls of this write, if there are any.
func (in *incoming) settled(behindCommit bool) {
	if in.pulls == nil {
		return
	}
	if behindCommit && in.pulls.open > 0 {
		defer in.pulls.watchForAbort()()
	}
	in.pulls.settle()
}

// watchForAbort cancels the pulls if a frame follows the commit. While offers are unanswered, that
// can only be an abort. A pull on a silent rail may take longer than cancelWait unless it is
// cancelled, and the client would then close the connections on its healthy backup rail too.
//
// Only slow pulls pay for the goroutine. The caller must not read from the link before stop returns.
func (p *pulling) watchForAbort() (stop func()) {
	c, done := p.in.c, make(chan struct{})
	timer := time.AfterFunc(c.s.abortWatchAfter, func() {
		defer close(done)
		if _, err := c.l.br.Peek(1); err == nil {
			p.cancel()
		}
	})
	return func() {
		if !timer.Stop() {
			c.read = time.Unix(1, 0) // the next readDeadline replaces it
			c.l.conn.SetReadDeadline(c.read)
			<-done
		}
	}
}

// checkData refuses cells that do not fit where they come.
func (in *incoming) checkData(n uint64) error {
	if n > in.spec.Length-in.done || in.done%shard.BlockSize != 0 {
		return oerr.Errorf("shard.tcp.write", oerr.InvalidArgument, "%d bytes at %d of a shard of %d", n, in.done, in.spec.Length)
	}
	return nil
}
