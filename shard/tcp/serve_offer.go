package tcp

import (
	"context"
	"fmt"
	"slices"
	"time"

	"objstore/shard"
)

const (
	offerWindow = 2                // open offers of one read if the pool is too small for maxOffers
	reportLimit = 15 * time.Second // from an offer to the client's word about it; then it is abandoned
	offerWait   = time.Second      // for memory to offer; then the cells go by the connection, which has its own
)

// outgoing is one read whose cells are offered. All its memory is one buffer, taken at once, so that nothing that holds
// a part of it waits for another.
type outgoing struct {
	c      *serverConn
	ctx    context.Context
	req    shard.ReadRequest // what is still to be read
	buf    *shard.Buf
	free   []int // parts of buf, by offset
	open   []opened
	number uint64 // transfers offered
	inline bool   // nothing more is offered
	reason shard.Reason
	failed bool // answered with an error
}

// opened is one offer that the client has not reported on.
type opened struct {
	transfer uint64
	offer    shard.Offer
	at       int // in buf
	crcs     []uint32
	n        int
}

// offerCells answers a read with offers, and with cells where they cannot be moved.
func (c *serverConn) offerCells(ctx context.Context, req shard.ReadRequest) error {
	if c.s.cfg.Mover == nil {
		if err := c.refuseAll(shard.ReasonPeer); err != nil {
			return err
		}
		return c.cells(ctx, req)
	}
	window := uint64(maxOffers * maxData)
	if c.s.cfg.Offers.Budget() < 2*int64(window) {
		window = offerWindow * maxData
	}
	wait, cancel := context.WithTimeout(ctx, offerWait)
	buf, done, err := c.s.offered.get(wait, c.node, int(min(req.Length, window)))
	cancel()
	if err != nil { // clients that do not report hold what there is
		if err := c.refuseAll(shard.ReasonPermit); err != nil {
			return err
		}
		return c.cells(ctx, req)
	}
	defer done()
	defer buf.Release() // open offers keep it
	out := &outgoing{c: c, ctx: ctx, req: req, buf: buf}
	for at := 0; at < len(buf.B); at += maxData {
		out.free = append(out.free, at)
	}
	err = out.run()
	for _, o := range out.open { // the connection ended: who reads them cannot be asked
		o.offer.Abandon()
	}
	return err
}

// refuseAll says that the rest of a read comes on the connection.
func (c *serverConn) refuseAll(reason shard.Reason) error {
	c.writeDeadline()
	_, err := c.l.conn.Write(appendReport(nil, kindRefused, report{0, reason}))
	return err
}

func (o *outgoing) run() error {
	for {
		switch {
		case o.req.Length > 0 && !o.failed && !o.inline && len(o.free) > 0:
			if err := o.offer(); err != nil {
				return err
			}
		case len(o.open) > 0:
			if err := o.report(); err != nil {
				return err
			}
		case o.req.Length > 0 && !o.failed: // what is left is sent, now that nothing else is under way
			if err := o.c.refuseAll(o.reason); err != nil {
				return err
			}
			return o.c.cells(o.ctx, o.req)
		default:
			return nil
		}
	}
}

// offer reads the next cells and sends their offers in one write. A read that fits the buffer is offered whole. A longer
// one is offered part by part, so that the client pulls one part while the next is read.
func (o *outgoing) offer() error {
	req, at := o.req, o.free[0]
	if req.Length > maxData && (o.number > 0 || req.Length > uint64(len(o.buf.B))) {
		req.Length = maxData
	}
	cells := o.buf.B[at : at+int(req.Length)]
	crcs, err := o.c.s.ep.Read(o.ctx, req, o.buf, cells)
	if err != nil { // the drive may still write to cells, which are not used again
		o.failed = true
		return o.c.fail(err)
	}
	l := o.c.l
	l.out = l.out[:0]
	for part := range slices.Chunk(cells, maxData) {
		x, err := o.c.s.cfg.Mover.Offer(o.ctx, o.c.node, o.buf, part)
		if err != nil {
			o.inline, o.reason = true, shard.ReasonOf(err)
			break
		}
		n := uint64(len(part))
		blocks := shard.Blocks(n)
		o.number++
		o.open = append(o.open, opened{o.number, x, o.free[0], crcs[:blocks], len(part)})
		frame := len(l.out)
		l.out = appendOffer(openFrame(l.out), &offer{o.number, uint32(n), crcs[:blocks], x.Descriptor()})
		sealFrame(l.out, frame, kindOffered, 0, 0)
		o.free, crcs = o.free[1:], crcs[blocks:]
		o.req.Offset += n
		o.req.Length -= n
	}
	if len(l.out) == 0 {
		return nil
	}
	o.c.writeDeadline()
	_, err = l.conn.Write(l.out)
	return err
}

// report takes the client's word about one offer; cells that it could not pull are sent.
func (o *outgoing) report() error {
	o.c.readDeadline(reportLimit)
	h, err := o.c.l.next()
	if err != nil {
		return unexpected(err)
	}
	switch h.kind {
	case kindDone, kindFailed:
	case kindAbort: // nothing of ours is posted there, and the client leaves
		for _, x := range o.open {
			x.offer.Withdraw()
		}
		o.open = nil
		return fmt.Errorf("node %d gave up", o.c.node)
	default:
		return fmt.Errorf("%w: read kind %d inside a read", errFrame, h.kind)
	}
	parse := (*dec).done
	if h.kind == kindFailed {
		parse = (*dec).failed
	}
	rep, err := parseMeta(o.c.l.meta, parse)
	if err != nil {
		return err
	}
	for i, x := range o.open {
		if x.transfer == rep.transfer {
			o.open = append(o.open[:i], o.open[i+1:]...)
			return o.reported(x, rep)
		}
	}
	return fmt.Errorf("%w: a report on transfer %d, which is not open", errFrame, rep.transfer)
}

func (o *outgoing) reported(x opened, rep report) error {
	x.offer.Withdraw()
	if rep.reason == shard.ReasonNone {
		o.c.s.n.bytesRead.Add(uint64(x.n))
		o.free = append(o.free, x.at)
		return nil
	}
	o.inline, o.reason = true, rep.reason
	if o.failed {
		return nil // the client has its answer
	}
	l := o.c.l
	o.c.writeDeadline()
	l.open()
	l.out = appendCRCs(l.out, x.crcs)
	o.c.s.n.bytesRead.Add(uint64(x.n))
	return l.send(kindCells, 0, o.buf.B[x.at:x.at+x.n])
}
