package host

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// readIndex asks for a read; w gets the applied index.
func (c *core) readIndex(g ident.Group, w *waiter) {
	const op = "host.read_index"
	switch r, err := c.leading(op, g); {
	case err != nil:
		w.done(Applied{}, err)
	case len(r.reads) >= maxReadWaiters:
		w.done(Applied{}, oerr.Errorf(op, oerr.Busy, "group %d: %d reads wait already", g, maxReadWaiters))
	default:
		r.reads = append(r.reads, w)
		c.mark(r)
	}
}

// startRead sends the next ReadIndex when none is under way.
func (c *core) startRead(r *replica) {
	if len(r.reads) == 0 || len(r.inflight) > 0 || !r.isReady() {
		return
	}
	r.inflight, r.reads = r.reads, nil
	r.readNonce = c.nextNonce()
	c.beginLeaseRound(r)
	c.metrics.readRounds.Add(1)
	c.guard(r, func() { r.rn.ReadIndex(binary.LittleEndian.AppendUint64(nil, r.readNonce)) })
}

// readDone takes raft's answers.
func (c *core) readDone(r *replica, states []raft.ReadState) {
	for _, s := range states {
		if len(s.RequestCtx) != 8 || binary.LittleEndian.Uint64(s.RequestCtx) != r.readNonce || len(r.inflight) == 0 {
			continue
		}
		r.ready = append(r.ready, pendingRead{s.Index, r.inflight})
		r.inflight = nil
		r.renewLease()
	}
	r.answerReads()
}

func (r *replica) answerReads() {
	rest := r.ready[:0]
	for _, p := range r.ready {
		if p.index > r.applied.index {
			rest = append(rest, p)
			continue
		}
		for _, w := range p.waiters {
			w.done(Applied{Index: r.applied.index}, nil)
		}
	}
	clear(r.ready[len(rest):])
	r.ready = rest
}
