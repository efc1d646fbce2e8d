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
	next   *pull         // the reader's: not started, because the next frame is an offer that joins it
	closed chan struct{} // the goroutine has ended
	reason shard.Reason  // the goroutine's: why nothing more is taken

	answers []byte // the goroutine's: frames that have not been sent
	unsent  int    // how many; less than maxOffers between offers
}

// pull is a run of offers that arrived together. They share one buffer, one transfer and one append.
type pull struct {
	h      header
	offers []offer
	size   int    // bytes of all offers
	first  uint64 // block
	buf    *shard.Buf
	ctx    context.Context // of the wait for buf and of the transfer
	cancel context.CancelFunc
	good   int           // how many offers, from the first, have arrived intact
	reason shard.Reason  // why the others have not
	more   bool          // further frames arrived together with these offers
	done   chan struct{} // closed when nothing writes to buf any more; nil if run fetches it

	fetched func() // returns buf's bytes to the client's share of the pool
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
	x := p.next
	if x == nil {
		x = &pull{h: h, first: in.claimed / shard.BlockSize}
	}
	for p.open+len(x.offers) >= maxOffers || len(p.idle) > 0 { // an answer may have been read before it is counted here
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
	in.claimed += n
	x.offers, x.size = append(x.offers, o), x.size+int(n)
	if p.next = x; !p.canGrow(x) {
		p.next = nil
		p.start(x)
	}
	return nil
}

// canGrow reports whether another offer has arrived that may join x. A pool that is half used may have
// no long run of registered memory left, so each offer then gets a buffer of its own.
func (p *pulling) canGrow(x *pull) bool {
	br, pool := p.in.c.l.br, p.in.c.s.pool
	if len(x.offers) == maxOffers || br.Buffered() < headerSize || pool.InUse()+maxBatch > pool.Budget()/2 {
		return false
	}
	b, _ := br.Peek(headerSize) // cannot fail: the bytes are buffered
	h, err := parseHeader(b)
	return err == nil && h.kind == kindOffer
}

// start queues x with its buffer. It gets a goroutine of its own only if run is busy with earlier offers.
func (p *pulling) start(x *pull) {
	c := p.in.c
	switch {
	case c.s.cfg.Mover == nil:
		x.reason = shard.ReasonPeer
	case p.in.failed.Load():
		x.reason = shard.ReasonEnded
	default:
		x.ctx, x.cancel = c.context(p.ctx, x.h)
		var err error
		if x.buf, x.fetched, err = c.s.pulled.get(x.ctx, c.node, x.size); err != nil {
			x.cancel()
			x.reason = shard.ReasonPermit
		}
	}
	if x.buf != nil && p.open > 0 {
		x.done = make(chan struct{})
		go func() {
			defer close(x.done)
			p.fetch(x)
		}()
	}
	x.more = c.l.br.Buffered() > 0
	p.open += len(x.offers)
	p.queue <- x
}

// fetch pulls and verifies x's offers.
func (p *pulling) fetch(x *pull) {
	defer x.cancel()
	defer x.fetched()
	c, spec := p.in.c, &p.in.spec
	pulls, rest := make([]shard.Pull, len(x.offers)), x.buf.B
	for i, o := range x.offers {
		pulls[i], rest = shard.Pull{Descriptor: o.descriptor, Dst: rest[:o.n]}, rest[o.n:]
	}
	arrived, err := shard.PullAll(x.ctx, c.s.cfg.Mover, c.node, pulls)
	x.reason = shard.ReasonOf(err)
	block := x.first
	for i, o := range x.offers[:arrived] {
		if shard.CheckBlocks(spec.Blob, spec.Index, block, pulls[i].Dst, o.crcs) != nil {
			x.reason = shard.ReasonChecksum // perhaps late or foreign bytes: the client sends them again
			return
		}
		x.good++
		block += uint64(len(o.crcs))
	}
}

// run answers the offers in order. While any is unanswered nobody else writes to the connection or uses the store.
func (p *pulling) run() {
	defer close(p.closed)
	for x := range p.queue {
		if x.done != nil {
			<-x.done
		} else if x.buf != nil {
			p.fetch(x)
		}
		p.answer(x)
		if x.buf != nil {
			x.buf.Release()
		}
		// Offers that arrived together are answered together. Holding an answer for a later offer would stall the client.
		if !x.more || len(p.queue) == 0 || p.unsent >= maxOffers {
			p.flush()
		}
		for range x.offers {
			p.idle <- struct{}{}
		}
	}
}

// answer stores the offers of x that arrived intact, and refuses the others.
func (p *pulling) answer(x *pull) {
	if p.reason != shard.ReasonNone || p.in.failed.Load() {
		x.good = 0
	}
	if err := p.store(x); err != nil {
		p.flush()
		p.broke(p.in.refuse(err)) // the one answer of this write; what it says about the offers follows
		x.good, x.reason = 0, shard.ReasonEnded
	}
	for _, o := range x.offers[:x.good] {
		p.add(kindPulled, report{transfer: o.transfer})
	}
	for _, o := range x.offers[x.good:] {
		if p.reason == shard.ReasonNone {
			p.reason = max(x.reason, shard.ReasonOther)
		}
		p.add(kindRefused, report{o.transfer, p.reason})
	}
}

// store appends the good offers of x to the shard.
func (p *pulling) store(x *pull) error {
	if x.good == 0 {
		return nil
	}
	var n uint64
	crcs := make([]uint32, 0, shard.Blocks(uint64(x.size)))
	for _, o := range x.offers[:x.good] {
		n, crcs = n+uint64(o.n), append(crcs, o.crcs...)
	}
	ctx, cancel := p.in.c.context(p.ctx, x.h)
	defer cancel()
	if err := p.in.w.AppendChecked(ctx, x.buf, x.buf.B[:n], crcs); err != nil {
		return err
	}
	p.in.done += n
	if length := p.in.spec.Length; length < shard.SegmentLimit && p.in.done < length {
		return p.in.w.Pause(ctx) // or the store would keep this buffer while the next pull waits for one
	}
	return nil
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
