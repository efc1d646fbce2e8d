package tcp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/shard"
)

// movedRead is one read whose cells are pulled. The goroutine that runs it reads the connection. Offers that arrive
// together are pulled together, and each such pull but the last has a goroutine of its own. Pulls report their outcome
// to the server. What a pull could not fetch the server sends.
type movedRead struct {
	m     *moved
	req   shard.ReadRequest
	dst   []byte
	crcs  []uint32
	seen  uint64        // transfers offered
	batch []placedOffer // offered and not yet pulled
	pulls sync.WaitGroup
	mu    struct {
		sync.Mutex
		reason shard.Reason // why the connection carries a part of it; ReasonNone while nothing fell back
		open   int
		last   bool   // the last offer has arrived, so the server is not waiting to reuse memory
		failed []span // the server sends them, in this order
		err    error  // a report could not be sent
	}
}

// span is bytes [at, end) of dst.
type span struct{ at, end int }

// placedOffer is an offer and its part of dst.
type placedOffer struct {
	offer
	span
}

// run is one try. When it returns nothing writes to dst any more.
func (r *movedRead) run(ctx context.Context, l *link) error {
	r.crcs, r.seen, r.batch = make([]uint32, shard.Blocks(r.req.Length)), 0, nil
	r.mu.open, r.mu.last, r.mu.failed, r.mu.err = 0, false, nil, nil
	l.open()
	l.out = appendRead(l.out, &r.req)
	if err := l.send(kindReadMoved, remaining(ctx, r.m.c.cfg.OpTimeout), nil); err != nil {
		return err
	}
	l.out = l.out[:0] // from here on it holds the reports that have not been sent
	err := r.receive(ctx, l)
	r.pulls.Wait()
	var far *farError
	var refused *shard.NotMoved
	switch {
	case err == nil, errors.As(err, &far):
		return err
	case errors.As(err, &refused) && l.sayAbort() == nil:
		return &localError{err}
	case ended(ctx) != nil && l.sayAbort() == nil:
		return &localError{connError(ctx, "shard.tcp.read", r.m.who, err)}
	}
	return err
}

// receive takes offers and cells in until all of dst is there.
func (r *movedRead) receive(ctx context.Context, l *link) error {
	for next := 0; ; {
		for next < len(r.dst) || r.missing() > 0 {
			h, err := l.next()
			if err != nil {
				return unexpected(err)
			}
			if h.kind != kindOffered {
				r.startPull(ctx, l)
			}
			switch h.kind {
			case kindOffered:
				next, err = r.offered(ctx, l, next)
			case kindCells:
				next, err = r.cells(l, h, next)
			case kindRefused:
				err = r.refused(ctx, l)
			case kindError:
				err = &farError{remoteError(l.meta)}
			default:
				err = fmt.Errorf("%w: read kind %d inside a read", errFrame, h.kind)
			}
			if err != nil {
				return err
			}
		}
		r.pulls.Wait()
		r.mu.Lock()
		err, missing := r.mu.err, len(r.mu.failed)
		r.mu.Unlock()
		if err != nil || missing == 0 {
			return err
		}
	}
}

func (r *movedRead) missing() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.mu.failed)
}

// offered adds an offer to the batch, and starts the pull unless another frame has arrived.
func (r *movedRead) offered(ctx context.Context, l *link, next int) (int, error) {
	o, err := parseMeta(l.meta, (*dec).offer)
	if err != nil {
		return next, err
	}
	r.seen++
	if err := nextIs(o.transfer, r.seen); err != nil {
		return next, err
	}
	s := span{next, next + int(o.n)}
	if s.end > len(r.dst) || (o.n%shard.BlockSize != 0 && s.end != len(r.dst)) {
		return next, fmt.Errorf("%w: offer of %d bytes at %d of %d", errFrame, o.n, next, len(r.dst))
	}
	r.mu.Lock()
	r.mu.open++
	open := r.mu.open
	r.mu.last = s.end == len(r.dst)
	r.mu.Unlock()
	if open > maxOffers {
		return next, fmt.Errorf("%w: %d offers are open, expected at most %d", errFrame, open, maxOffers)
	}
	o.descriptor = slices.Clone(o.descriptor)
	r.batch = append(r.batch, placedOffer{o, s})
	if s.end == len(r.dst) { // no further offer can arrive, so this goroutine is free
		r.pull(ctx, l, r.batch)
		r.batch = nil
	} else if l.br.Buffered() == 0 {
		r.startPull(ctx, l)
	}
	return s.end, nil
}

// startPull pulls the batch, if there is one, in the background.
func (r *movedRead) startPull(ctx context.Context, l *link) {
	if batch := r.batch; len(batch) > 0 {
		r.batch = nil
		r.pulls.Go(func() { r.pull(ctx, l, batch) })
	}
}

// pull fetches offers, checks them, and reports: bytes that a late or foreign transfer left are never called corrupt,
// they are read again.
func (r *movedRead) pull(ctx context.Context, l *link, batch []placedOffer) {
	began := time.Now()
	pulls := make([]shard.Pull, len(batch))
	for i, o := range batch {
		pulls[i] = shard.Pull{Descriptor: o.descriptor, Dst: r.dst[o.at:o.end]}
	}
	arrived, err := shard.PullAll(ctx, r.m.c.cfg.Mover, r.m.node, pulls)
	for i, o := range batch {
		reason := shard.ReasonNone
		switch {
		case i >= arrived:
			reason = shard.ReasonOf(err)
		case shard.CheckBlocks(r.req.Blob, r.req.Index, r.block(o.span), pulls[i].Dst, o.crcs) != nil:
			reason = shard.ReasonChecksum
		default:
			r.m.count("rdma", int(o.n), time.Since(began))
		}
		r.report(ctx, l, o, reason)
	}
}

// report tells the server what became of an offer.
func (r *movedRead) report(ctx context.Context, l *link, o placedOffer, reason shard.Reason) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.open--
	kind := kindDone
	if reason != shard.ReasonNone {
		kind = kindFailed
		r.noteLocked(ctx, reason)
		r.mu.failed = append(r.mu.failed, o.span)
	} else {
		copy(r.crcs[o.at/shard.BlockSize:], o.crcs)
	}
	l.out = appendReport(l.out, kind, report{o.transfer, reason})
	if kind == kindDone && r.mu.last && r.mu.open > 0 {
		return // the pull that ends last sends all reports in one write
	}
	if r.mu.err == nil {
		_, r.mu.err = l.conn.Write(l.out)
	}
	l.out = l.out[:0]
}

// block is the number of the shard's block that s begins with.
func (r *movedRead) block(s span) uint64 { return (r.req.Offset + uint64(s.at)) / shard.BlockSize }

// cells receives what was not moved: first what pulls failed to fetch, in the order of their reports.
func (r *movedRead) cells(l *link, h header, next int) (int, error) {
	began := time.Now()
	r.mu.Lock()
	s, again := span{next, next + int(h.data)}, false
	if len(r.mu.failed) > 0 {
		s, again = r.mu.failed[0], true
		r.mu.failed = r.mu.failed[1:]
	}
	reason := r.mu.reason
	r.mu.Unlock()
	switch {
	case s.end > len(r.dst) || s.end-s.at != int(h.data) || (h.data%shard.BlockSize != 0 && s.end != len(r.dst)):
		return next, fmt.Errorf("%w: read %d bytes of cells at %d of %d", errFrame, h.data, s.at, len(r.dst))
	case reason == shard.ReasonNone:
		return next, fmt.Errorf("%w: cells that nobody asked for on the connection", errFrame)
	case r.m.c.cfg.Require:
		return next, r.m.required("shard.tcp.read", reason)
	}
	parseCRCs(r.crcs[s.at/shard.BlockSize:s.at/shard.BlockSize], l.meta)
	if err := l.cells(r.dst[s.at:s.end]); err != nil {
		return next, err
	}
	r.m.count("tcp", int(h.data), time.Since(began))
	if again {
		return next, nil
	}
	return s.end, nil
}

// refused hears that the server offers nothing more.
func (r *movedRead) refused(ctx context.Context, l *link) error {
	rep, err := parseMeta(l.meta, (*dec).failed)
	if err == nil {
		err = nextIs(rep.transfer, 0)
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.noteLocked(ctx, rep.reason)
	r.mu.Unlock()
	if r.m.c.cfg.Require {
		return r.m.required("shard.tcp.read", rep.reason)
	}
	return nil
}

// noteLocked counts the first reason of this read.
func (r *movedRead) noteLocked(ctx context.Context, reason shard.Reason) {
	if r.mu.reason == shard.ReasonNone {
		r.mu.reason = reason
		r.m.fellBack(ctx, reason)
	}
}
