package tcp

import (
	"cmp"
	"context"
	"io"
	"time"

	"objstore/internal/ident"
	"objstore/shard"
)

const (
	farewellLimit = 2 * time.Second // to tell the other side that nothing of ours is posted
	cancelWait    = 3 * time.Second // for its word about the offers of a writer that gave up; then they are abandoned
)

// moved is a node whose cells travel by the client's Mover where that works; everything else is its peer's.
type moved struct {
	*peer
	count shard.Count
}

var _ shard.Endpoint = (*moved)(nil)

// Moved returns the shards of node with cells carried by Config.Mover, which must be set.
func (c *Client) Moved(node ident.Node) shard.Endpoint {
	return &moved{c.peer(node), func(string, int, time.Duration) {}}
}

// CountingItself returns the same endpoint with its bytes counted as they travel.
func (m *moved) CountingItself(count shard.Count) shard.Endpoint { return &moved{m.peer, count} }

// Create implements shard.Endpoint.
func (m *moved) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	w, err := m.peer.create(ctx, spec)
	if err != nil {
		return nil, err
	}
	w.mv = newMoving(ctx, m)
	if err := m.c.cfg.Mover.Usable(m.node); err != nil {
		reason := shard.ReasonOf(err)
		w.mv.fellBack(ctx, reason)
		if m.c.cfg.Require {
			return nil, m.required("shard.tcp.create", reason)
		}
		w.mv.inline = true
	}
	return w, nil
}

// Read implements shard.Endpoint.
func (m *moved) Read(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	crcs, _, err := m.read(ctx, req, dst)
	return crcs, err
}

// ReadChecked implements shard.Endpoint.
func (m *moved) ReadChecked(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) error {
	crcs, checked, err := m.read(ctx, req, dst)
	if err != nil || checked {
		return err
	}
	return shard.CheckBlocks(req.Blob, req.Index, req.Offset/shard.BlockSize, dst, crcs)
}

// read also reports whether every block has been verified. Pulled blocks are, and those sent over TCP are not.
func (m *moved) read(ctx context.Context, req shard.ReadRequest, dst []byte) (crcs []uint32, checked bool, err error) {
	const op = "shard.tcp.read"
	m.c.n.reads.Add(1)
	if err := checkRead(&req, dst); err != nil {
		return nil, false, err
	}
	if err := m.c.cfg.Mover.Usable(m.node); err != nil {
		crcs, err = m.readInline(ctx, req, dst, shard.ReasonOf(err))
		return crcs, false, err
	}
	r := movedRead{m: m, req: req, dst: dst}
	if err := m.exchange(ctx, op, (*link).beginReading, func(l *link) error { return r.run(ctx, l) }); err != nil {
		return nil, false, err
	}
	m.c.n.bytesRead.Add(req.Length)
	return r.crcs, r.mu.reason == shard.ReasonNone, nil
}

// readInline reads on the connection what cannot be moved.
func (m *moved) readInline(ctx context.Context, req shard.ReadRequest, dst []byte, reason shard.Reason) ([]uint32, error) {
	m.fellBack(ctx, reason)
	if m.c.cfg.Require {
		return nil, m.required("shard.tcp.read", reason)
	}
	began := time.Now()
	crcs, err := m.peer.Read(ctx, req, nil, dst)
	if err == nil {
		m.count("tcp", len(dst), time.Since(began))
	}
	return crcs, err
}

// required is the error of a shard that may only be moved, and was not.
func (m *moved) required(op string, reason shard.Reason) error {
	return shard.Unmoved(op, reason, "%s: RDMA did not carry the shard, and nothing else is allowed (require)", m.who)
}

// fellBack tells of one shard that did not travel as it was meant to. A shard that is no longer wanted travels
// nowhere, and its failure says nothing about the fabric.
func (m *moved) fellBack(ctx context.Context, reason shard.Reason) {
	if m.c.cfg.Fallback != nil && ended(ctx) == nil {
		m.c.cfg.Fallback(m.node, reason)
	}
}

// localError is an exchange that this side ended in the middle, after telling the other; the connection is left.
type localError struct{ err error }

func (e *localError) Error() string { return e.err.Error() }

// beginReading applies ctx to the connection as begin does, but only to what is read: a frame is written whole, because
// the other side must learn what became of its offers.
func (l *link) beginReading(ctx context.Context, limit time.Duration) (stop func() bool) {
	d, ok := ctx.Deadline()
	if !ok {
		d = time.Now().Add(limit)
	}
	l.conn.SetReadDeadline(d)
	l.conn.SetWriteDeadline(d.Add(farewellLimit))
	if ctx.Done() == nil {
		return func() bool { return true }
	}
	return context.AfterFunc(ctx, func() { l.conn.SetReadDeadline(time.Unix(1, 0)) })
}

// sayAbort tells the other side that this one gives up and has nothing posted.
func (l *link) sayAbort() error {
	l.conn.SetWriteDeadline(time.Now().Add(farewellLimit))
	l.open()
	return l.send(kindAbort, 0, nil)
}

// leave closes a connection on which the other side is still to read the last frame, once it has read it and closed.
// Closing it before, with bytes unread, would make the kernel throw that frame away; closing one half of it would
// make the server give the operation up for a client that died.
func (p *peer) leave(l *link) {
	t := l.tcp()
	if t == nil {
		p.discard(l)
		return
	}
	p.c.spawn(func() {
		t.SetReadDeadline(time.Now().Add(cmp.Or(p.c.cfg.LeaveTimeout, DefaultLeaveTimeout)))
		io.Copy(io.Discard, t) // until the server closes
		p.discard(l)
	})
}
