package tcp

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// Defaults of ServerConfig.
const (
	DefaultMaxPaused  = 1 << 16
	DefaultPauseLease = 2 * time.Minute // six of the client's renewals
)

// pausedTable has the writers that have paused and not ended.
//
// A writer stays in it from its first pause to its end, so one that has begun is never refused for
// lack of room. The invariant: at any time a writer is used by one connection, or by none and has
// a running timer. Others end a writer that is in use only through its context.
type pausedTable struct {
	room  *fair.Pool // one unit for each writer, shared among nodes
	lease time.Duration
	mu    struct {
		sync.Mutex
		writers map[pausedKey]*pausedWriter
		closed  bool
	}
}

// pausedKey includes the authenticated node, so no other can name the writer.
type pausedKey struct {
	node ident.Node
	id   ident.ID
}

// storeWriter is the endpoint's writer, which can outlive a connection.
type storeWriter struct {
	spec shard.Spec
	w    shard.Writer
	ctx  context.Context // w dies with it
	kill context.CancelFunc
}

type pausedWriter struct {
	storeWriter
	key pausedKey

	// The table's mutex guards these:
	room   fair.Lease
	done   uint64      // bytes appended
	expiry *time.Timer // nil while a connection uses the writer
}

// add enters a writer that a connection is using.
func (t *pausedTable) add(key pausedKey, w storeWriter) (*pausedWriter, error) {
	const op = "shard.tcp.pause"
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.mu.closed:
		return nil, oerr.Errorf(op, oerr.Unavailable, "the node is shutting down")
	case t.mu.writers[key] != nil:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "writer %s exists", key.id)
	}
	room, ok := t.room.TryAcquire(strconv.Itoa(int(key.node)), 1)
	if !ok {
		return nil, oerr.Errorf(op, oerr.Busy, "node %d has its share of %d paused writers", key.node, t.room.Capacity())
	}
	p := &pausedWriter{storeWriter: w, key: key, room: room}
	t.mu.writers[key] = p
	return p, nil
}

// park takes p back from its connection. It returns false if p was removed meanwhile.
func (t *pausedTable) park(p *pausedWriter, done uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.writers[p.key] != p {
		return false
	}
	p.done = done
	p.expiry = time.AfterFunc(t.lease, func() { t.remove(p) })
	return true
}

// take gives a paused writer to a connection, if the client agrees on where it stands.
func (t *pausedTable) take(node ident.Node, r *resumption) (*pausedWriter, error) {
	const op = "shard.tcp.resume"
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.mu.writers[pausedKey{node, r.id}]
	switch {
	case p == nil:
		return nil, oerr.Errorf(op, oerr.Unavailable, "the paused writer of shard %s.%d is gone: it expired, or its node restarted", r.spec.Blob, r.spec.Index)
	case p.expiry == nil:
		return nil, oerr.Errorf(op, oerr.InProgress, "the writer of shard %s.%d is not paused", r.spec.Blob, r.spec.Index)
	case p.spec != r.spec || p.done != r.offset:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "resume of shard %s.%d at %d, but shard %s.%d paused at %d",
			r.spec.Blob, r.spec.Index, r.offset, p.spec.Blob, p.spec.Index, p.done)
	case !p.expiry.Stop():
		return nil, oerr.Errorf(op, oerr.Unavailable, "the paused writer of shard %s.%d has expired", r.spec.Blob, r.spec.Index)
	}
	p.expiry = nil
	return p, nil
}

// remove ends p. It may be called again, and while a connection uses p.
func (t *pausedTable) remove(p *pausedWriter) {
	t.mu.Lock()
	parked := p.expiry != nil
	if parked {
		p.expiry.Stop()
		p.expiry = nil
	}
	if t.mu.writers[p.key] == p {
		delete(t.mu.writers, p.key)
		p.room.Release()
	}
	t.mu.Unlock()
	if parked {
		p.w.Abort(errors.New("the paused writer was aborted, or has expired"))
	}
	p.kill()
}

// renew extends or ends the writers that a node names. Unknown ones are ignored.
func (t *pausedTable) renew(node ident.Node, r renewal) {
	for _, id := range r.ids {
		t.mu.Lock()
		p := t.mu.writers[pausedKey{node, id}]
		if r.keep && p != nil && p.expiry != nil && p.expiry.Stop() {
			p.expiry.Reset(t.lease)
		}
		t.mu.Unlock()
		if !r.keep && p != nil {
			t.remove(p)
		}
	}
}

// Close ends the paused writers, and refuses further pauses. It may be called again.
func (s *Server) Close() {
	t := &s.paused
	t.mu.Lock()
	t.mu.closed = true
	all := slices.Collect(maps.Values(t.mu.writers))
	t.mu.Unlock()
	for _, p := range all {
		t.remove(p)
	}
}

// resume continues a paused write on this connection.
func (c *serverConn) resume() error {
	r, err := parseMeta(c.l.meta, (*dec).resumption)
	if err != nil {
		return err
	}
	in := &incoming{c: c, done: r.offset, claimed: r.offset}
	if in.entry, err = c.s.paused.take(c.node, &r); err == nil {
		in.storeWriter = in.entry.storeWriter
	} else {
		in.spec = r.spec
		in.ctx, in.kill = context.WithCancel(c.ctx)
	}
	in.unbind = context.AfterFunc(c.ctx, in.kill)
	return in.receive(err)
}

// pause ends this connection's part of the write. The error is the connection's.
func (in *incoming) pause(h header) error {
	c := in.c
	id, err := parseMeta(c.l.meta, (*dec).id)
	if err != nil || in.failed.Load() { // a failure has been answered
		return err
	}
	if in.entry == nil {
		if in.entry, err = c.s.paused.add(pausedKey{c.node, id}, in.storeWriter); err != nil {
			return in.refuse(err)
		}
	}
	ctx, cancel := c.context(in.ctx, h)
	defer cancel()
	if err := in.w.Pause(ctx); err != nil {
		return in.refuse(err)
	}
	in.releaseBuffer()
	// The abort of a client that gave up may have come before the entry existed, or not at all.
	if c.l.hungUp() || !in.unbind() || !c.s.paused.park(in.entry, in.done) {
		return in.refuse(oerr.Errorf("shard.tcp.pause", oerr.Unavailable, "the write was given up"))
	}
	in.parked = true
	c.l.open()
	return c.answer(kindOK)
}

func (c *serverConn) renew() error {
	r, err := parseMeta(c.l.meta, (*dec).renewal)
	if err != nil {
		return err
	}
	c.s.paused.renew(c.node, r)
	c.l.open()
	return c.answer(kindOK)
}
