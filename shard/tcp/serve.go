package tcp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/ident"
	"objstore/shard"
)

const (
	deadlineSlack = time.Second            // deadlines this fresh are not set again
	watchAfter    = 50 * time.Millisecond  // an operation that takes longer is watched: is the client still there?
	watchEvery    = 100 * time.Millisecond // from then on
)

// serverConn is one connection's operations, one after the other.
type serverConn struct {
	s       *Server
	l       *link
	node    ident.Node // who is there
	ctx     context.Context
	read    time.Time // the read deadline that is set
	written time.Time // when the write deadline was set
	watch   *time.Timer
}

// serve runs operations until the connection ends. On a plaintext connection it first sends the proof of the ticket.
func (s *Server) serve(ctx context.Context, l *link, node ident.Node, proof []byte) {
	defer l.close()
	defer context.AfterFunc(ctx, l.close)()
	// A hang-up leaves the connection open, because unread reports may still end offers.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.n.conns.Add(1)
	defer s.n.conns.Add(-1)
	c := &serverConn{s: s, l: l, node: node, ctx: ctx}
	c.watch = time.AfterFunc(time.Hour, func() {
		if l.hungUp() {
			cancel() // nobody waits for the answer: let the store stop
		} else {
			c.watch.Reset(watchEvery)
		}
	})
	defer c.watch.Stop()
	c.watch.Stop()
	if proof != nil {
		c.writeDeadline()
		if _, err := l.conn.Write(proof); err != nil {
			return
		}
	}
	for {
		c.readDeadline(s.cfg.Idle)
		h, err := l.next()
		if err == nil {
			err = c.operation(h)
		}
		if err != nil {
			if errors.Is(err, errFrame) {
				s.n.garbage.Add(1)
				l.conn.Close()
			} else if err != io.EOF && ctx.Err() == nil {
				s.n.broken.Add(1)
			}
			return
		}
	}
}

// hungUp reports whether the peer has closed the connection, whatever is still to be read from it.
func (l *link) hungUp() bool {
	t := l.tcp()
	if t == nil {
		return false
	}
	sc, err := t.SyscallConn()
	if err != nil {
		return true
	}
	gone := false
	err = sc.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		gone = err == nil && info.State != unix.BPF_TCP_ESTABLISHED
	})
	return gone || err != nil
}

// readDeadline lets the next read take about limit. Setting one costs a timer change, so it is kept while it is close.
func (c *serverConn) readDeadline(limit time.Duration) {
	want := time.Now().Add(limit)
	if d := want.Sub(c.read); d < 0 || d > limit/8 {
		c.read = want
		c.l.conn.SetReadDeadline(want)
	}
}

func (c *serverConn) writeDeadline() {
	if now := time.Now(); now.Sub(c.written) > deadlineSlack {
		c.written = now
		c.l.conn.SetWriteDeadline(now.Add(c.s.cfg.FrameLimit))
	}
}

// operation answers one request. An error ends the connection.
func (c *serverConn) operation(h header) error {
	c.watch.Reset(watchAfter)
	defer c.watch.Stop()
	switch h.kind {
	case kindCreate:
		return c.write(h)
	case kindResume:
		return c.resume()
	case kindRenew:
		return c.renew()
	}
	ctx, cancel := c.context(c.ctx, h)
	defer cancel()
	switch h.kind {
	case kindRead, kindReadMoved:
		c.s.n.reads.Add(1)
		req, err := parseMeta(c.l.meta, (*dec).read)
		if err != nil {
			return err
		}
		if h.kind == kindReadMoved {
			return c.offerCells(ctx, req)
		}
		return c.serveReads(ctx, req)
	case kindStat:
		return c.stat(ctx)
	case kindDelete:
		return c.delete(ctx)
	case kindList:
		return c.list(ctx)
	}
	return fmt.Errorf("%w: read kind %d between operations", errFrame, h.kind)
}

// context applies a frame's deadline.
func (c *serverConn) context(parent context.Context, h header) (context.Context, context.CancelFunc) {
	if h.deadline == 0 {
		return parent, func() {}
	}
	return context.WithTimeout(parent, time.Duration(h.deadline)*time.Millisecond)
}

func (c *serverConn) stat(ctx context.Context) error {
	verify := false
	ref, err := parseMeta(c.l.meta, func(d *dec) shard.Ref {
		r := d.ref()
		verify = d.bool()
		return r
	})
	if err != nil {
		return err
	}
	info, err := c.s.ep.Stat(ctx, ref, verify)
	if err != nil {
		return c.fail(err)
	}
	c.l.open()
	c.l.out = appendInfo(c.l.out, &info)
	return c.answer(kindInfo)
}

func (c *serverConn) delete(ctx context.Context) error {
	refs, err := parseMeta(c.l.meta, (*dec).refs)
	if err != nil {
		return err
	}
	errs := c.s.ep.Delete(ctx, refs)
	for i, err := range errs {
		if err != nil {
			errs[i] = errorOf(err)
		}
	}
	c.l.open()
	c.l.out = appendErrors(c.l.out, errs)
	return c.answer(kindDeleted)
}

func (d *dec) refs() []shard.Ref {
	n := int(d.u16())
	if n == 0 || n > maxRefs {
		d.fail("read %d refs, expected 1 to %d", n, maxRefs)
		return nil
	}
	refs := make([]shard.Ref, 0, n)
	for i := 0; i < n && d.err == nil; i++ {
		refs = append(refs, d.ref())
	}
	return refs
}

func (c *serverConn) list(ctx context.Context) error {
	var after ident.ID
	var index uint8
	var max int
	drive, err := parseMeta(c.l.meta, func(d *dec) ident.Drive {
		drive := ident.Drive(d.u32())
		after, index, max = d.id(), d.u8(), int(d.u16())
		if max == 0 || max > maxRows {
			d.fail("read %d rows wanted, expected 1 to %d", max, maxRows)
		}
		return drive
	})
	if err != nil {
		return err
	}
	rows, err := c.s.ep.List(ctx, drive, after, index, max)
	if err != nil {
		return c.fail(err)
	}
	rows = rows[:min(len(rows), max)]
	c.l.open()
	c.l.out = le.AppendUint16(c.l.out, uint16(len(rows)))
	for i := range rows {
		c.l.out = appendRow(c.l.out, &rows[i])
	}
	return c.answer(kindListed)
}

// answer sends the frame begun with open.
func (c *serverConn) answer(kind byte) error {
	c.writeDeadline()
	return c.l.send(kind, 0, nil)
}

// fail answers with an error; the connection goes on.
func (c *serverConn) fail(err error) error {
	c.l.open()
	c.l.out = appendError(c.l.out, err)
	return c.answer(kindError)
}
