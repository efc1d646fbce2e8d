package tcp

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"objstore/shard"
)

// incoming is one shard being received.
type incoming struct {
	storeWriter
	c      *serverConn
	unbind func() bool // ends the tie of ctx to the connection
	buf    *shard.Buf  // of a small shard: all of it, so that nothing waits for a second buffer while it holds one
	done   uint64      // bytes received
	failed atomic.Bool // answered with an error; the rest is read and dropped

	pulls    *pulling // nil before the first offer
	transfer uint64   // offers taken
	claimed  uint64   // bytes received or offered

	entry  *pausedWriter // nil before the first pause
	parked bool          // the writer has gone back to the table
}

// write receives one shard. The client gets exactly one answer: an error as soon as there is one, else the
// acknowledgement. After an error what the client had already sent is read and dropped up to its commit or pause.
func (c *serverConn) write(h header) error {
	spec, err := parseMeta(c.l.meta, (*dec).spec)
	if err != nil {
		return err
	}
	in := &incoming{c: c}
	in.spec = spec
	life := maxDeadline
	if h.deadline != 0 {
		life = time.Duration(h.deadline) * time.Millisecond
	}
	in.ctx, in.kill = context.WithTimeout(context.Background(), life) // a pause unties it from the connection
	in.unbind = context.AfterFunc(c.ctx, in.kill)
	if in.w, err = c.s.ep.Create(in.ctx, spec); err != nil {
		in.w = nil
	}
	return in.receive(err)
}

// close ends the write on this connection and, unless it has paused, its writer.
func (in *incoming) close(cause error) {
	if in.pulls != nil {
		in.pulls.close()
	}
	in.releaseBuffer()
	if in.parked {
		return
	}
	if in.w != nil {
		in.w.Abort(cause) // no-op after Commit
	}
	if in.entry != nil {
		in.c.s.paused.remove(in.entry)
	}
	in.unbind()
	in.kill()
}

func (in *incoming) releaseBuffer() {
	if in.buf != nil {
		in.buf.Release()
		in.buf = nil
	}
}

// receive reads the frames of a write up to its commit or pause. refusal is why it has no writer.
func (in *incoming) receive(refusal error) (err error) {
	c := in.c
	defer func() { in.close(err) }()
	if refusal != nil {
		if err := in.refuse(refusal); err != nil {
			return err
		}
	}
	for {
		if in.buf == nil {
			c.readDeadline(c.s.cfg.StreamIdle)
		} else { // a small shard comes in one piece: nobody holds a buffer while he thinks
			c.readDeadline(c.s.cfg.FrameLimit)
		}
		h, err := c.l.next()
		if err != nil {
			return unexpected(err)
		}
		if h.kind != kindOffer {
			if h.kind == kindAbort && in.pulls != nil {
				in.failed.Store(true)
				in.pulls.cancel()
			}
			in.settled(h.kind == kindCommit)
		}
		switch h.kind {
		case kindOffer:
			if err := in.offered(h); err != nil {
				return err
			}
		case kindData:
			if err := in.data(h); err != nil {
				return err
			}
		case kindCommit:
			if done, err := in.commit(h); done || err != nil {
				return err
			}
		case kindPause:
			return in.pause(h)
		case kindAbort:
			return nil
		default:
			return fmt.Errorf("%w: read kind %d inside a write", errFrame, h.kind)
		}
	}
}

// refuse answers with err, once.
func (in *incoming) refuse(err error) error {
	in.failed.Store(true)
	if in.w != nil {
		in.w.Abort(err)
		in.w = nil
	}
	return in.c.fail(err)
}

// data receives one frame of cells and hands them to the store, which checks them. Errors of the store are answered; the
// error returned is the connection's.
func (in *incoming) data(h header) error {
	c, n := in.c, uint64(h.data)
	if err := in.checkData(n); err != nil && !in.failed.Load() {
		if err := in.refuse(err); err != nil {
			return err
		}
	}
	c.readDeadline(c.s.cfg.FrameLimit)
	if in.failed.Load() {
		return discard(c.l, int64(n))
	}
	crcs := parseCRCs(make([]uint32, 0, shard.Blocks(n)), c.l.meta) // the store may keep them
	buf, dst, err := in.room(n)
	if err != nil {
		if err := in.refuse(err); err != nil {
			return err
		}
		return discard(c.l, int64(n))
	}
	if buf != in.buf {
		defer buf.Release()
	}
	if err := c.l.cells(dst); err != nil {
		return err
	}
	in.done += n
	in.claimed = in.done
	ctx, cancel := c.context(in.ctx, h)
	defer cancel()
	if err := in.w.Append(ctx, buf, dst, crcs); err != nil {
		return in.refuse(err)
	}
	return nil
}

// room returns where the next n bytes go.
func (in *incoming) room(n uint64) (*shard.Buf, []byte, error) {
	if in.spec.Length > holdLimit {
		buf, err := in.c.s.pool.Get(in.ctx, int(n))
		if err != nil {
			return nil, nil, err
		}
		return buf, buf.B, nil
	}
	if in.buf == nil {
		buf, err := in.c.s.pool.Get(in.ctx, int(in.spec.Length))
		if err != nil {
			return nil, nil, err
		}
		in.buf = buf
	}
	return in.buf, in.buf.B[in.done : in.done+n], nil
}

func discard(l *link, n int64) error {
	_, err := io.CopyN(io.Discard, l.br, n)
	return unexpected(err)
}

// commit ends the write; done is false for a commit that comes too early.
func (in *incoming) commit(h header) (done bool, err error) {
	if in.failed.Load() {
		return true, nil // answered
	}
	if in.pulls != nil && in.pulls.reason != shard.ReasonNone && in.done < in.spec.Length {
		return false, nil // it was sent before the client knew of a refusal: the cells and another commit follow
	}
	ctx, cancel := in.c.context(in.ctx, h)
	defer cancel()
	ack, err := in.w.Commit(ctx)
	if err != nil {
		return true, in.refuse(err)
	}
	in.w = nil
	c := in.c
	c.l.open()
	c.l.out = appendAck(c.l.out, ack)
	return true, c.answer(kindAck)
}
