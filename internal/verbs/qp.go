package verbs

import (
	"fmt"
	"sync"

	"objstore/internal/oerr"
)

// QPConfig says what a queue pair can hold.
type QPConfig struct {
	SendCQ  *CQ // where send work completes
	RecvCQ  *CQ // where receives complete; may be the same
	SendWR  int // work requests outstanding in the send queue, 1 to Limits.MaxQPWR
	RecvWR  int // the same of the receive queue; 0 where nothing is received
	SendSGE int // scatter entries of one send work request, 1 to Limits.MaxSGE (of a READ: MaxSGERead)
	RecvSGE int // the same of a receive; 0 where nothing is received
}

// QP is a reliable-connected queue pair. It is made in RESET; Init, RTR and RTS bring it into service.
type QP struct {
	pd     *PD
	ptr    uintptr // struct ibv_qp
	num    uint32
	cfg    QPConfig
	node   node
	change sync.Mutex // one call about the state at a time, and none beside the destroy; RTR may hold it for a second
	send   queue
	recv   queue
}

// queue is one of a QP's two work queues, with the memory that its work requests are written to for posting.
type queue struct {
	mu struct {
		sync.Mutex
		closed bool
		wrs    block
		args   [3]uintptr
	}
	maxSGE int
	batch  int // work requests that fit into the block
}

// CreateQP makes a queue pair in RESET. It sets SendWR+RecvWR entries of its completion queues aside for as long as it
// lives. Errors: InvalidArgument for what the device or a queue cannot hold; Unavailable when it is out of room.
func (p *PD) CreateQP(cfg QPConfig) (*QP, error) {
	const op = "verbs.CreateQP"
	if err := cfg.validate(op, p.dev); err != nil {
		return nil, err
	}
	if err := p.node.enter(op, nounQP); err != nil {
		return nil, err
	}
	q := &QP{pd: p, cfg: cfg}
	if err := q.build(); err != nil {
		p.node.leave(nounQP)
		return nil, err
	}
	p.dev.setQP(q.ptr, q)
	p.dev.lib.live.qps.Add(1)
	return q, nil
}

func (c QPConfig) validate(op string, d *Device) error {
	if c.SendCQ == nil || c.RecvCQ == nil || c.SendCQ.dev != d || c.RecvCQ.dev != d {
		return oerr.Errorf(op, oerr.InvalidArgument, "a queue pair needs two completion queues of its own device %s", d.info.Name)
	}
	lim := d.limits
	for _, r := range []struct {
		name           string
		got, low, high int
	}{
		{"SendWR", c.SendWR, 1, lim.MaxQPWR}, {"RecvWR", c.RecvWR, 0, lim.MaxQPWR},
		{"SendSGE", c.SendSGE, 1, min(lim.MaxSGE, maxBatchSGE)}, {"RecvSGE", c.RecvSGE, 0, min(lim.MaxSGE, maxBatchSGE)},
	} {
		if r.got < r.low || r.got > r.high {
			return oerr.Errorf(op, oerr.InvalidArgument, "%s is %d, expected %d to %d on %s", r.name, r.got, r.low, r.high, d.info.Name)
		}
	}
	return nil
}

// hold keeps both completion queues open and room in them; undo gives that back.
func (q *QP) hold(op string) (undo func(), err error) {
	var undos []func()
	undo = func() {
		for _, f := range undos {
			f()
		}
	}
	for _, part := range []struct {
		cq *CQ
		n  int
	}{{q.cfg.SendCQ, q.cfg.SendWR}, {q.cfg.RecvCQ, q.cfg.RecvWR}} {
		if err := part.cq.node.enter(op, nounQP); err != nil {
			undo()
			return nil, err
		}
		undos = append(undos, func() { part.cq.node.leave(nounQP) })
		if err := part.cq.reserve(op, part.n); err != nil {
			undo()
			return nil, err
		}
		undos = append(undos, func() { part.cq.unreserve(part.n) })
	}
	return undo, nil
}

func (q *QP) build() error {
	const op = "verbs.CreateQP"
	lib := q.pd.dev.lib
	undo, err := q.hold(op)
	if err != nil {
		return err
	}
	if err := q.create(op, lib); err != nil {
		lib.arena.put(q.send.mu.wrs)
		lib.arena.put(q.recv.mu.wrs)
		undo()
		return err
	}
	return nil
}

func (q *QP) create(op string, lib *Library) error {
	if err := q.send.init(lib, sizeSendWR, q.cfg.SendSGE); err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	if err := q.recv.init(lib, sizeRecvWR, q.cfg.RecvSGE); err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	b, err := lib.arena.get(sizeQPInitAttr)
	if err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	defer lib.arena.put(b)
	b.putPtr(initSendCQ, q.cfg.SendCQ.ptr)
	b.putPtr(initRecvCQ, q.cfg.RecvCQ.ptr)
	b.put32(initCap+capSendWR, uint32(q.cfg.SendWR))
	b.put32(initCap+capRecvWR, uint32(q.cfg.RecvWR))
	b.put32(initCap+capSendSGE, uint32(q.cfg.SendSGE))
	// bnxt_re writes one scatter entry even for an empty receive, so the queue needs room for it.
	b.put32(initCap+capRecvSGE, uint32(max(q.cfg.RecvSGE, min(q.cfg.RecvWR, 1))))
	b.put32(initQPType, qpTypeRC)
	ptr, e := lib.create(lib.sym.createQP, q.pd.ptr, b.addr)
	if e != 0 {
		return withMemlockHint(oerr.E(op, kindOf(e), fmt.Errorf("on %s: %w", q.pd.dev.info.Name, e)), e, int64(q.cfg.SendWR+q.cfg.RecvWR)*sizeSendWR)
	}
	q.ptr, q.num = ptr, peek32(ptr+qpNum)
	return nil
}

// Num is the queue pair's number, 24 bits, unique on its device while it lives.
func (q *QP) Num() uint32 { return q.num }

// Close destroys the queue pair at once. Work that is outstanding completes nowhere, and the adapter may have executed
// it or not: to learn which, go to ERR (Fail) and poll the flushed completions first. It waits for an RTR in progress.
// Once Close has returned nil, nothing touches the memory of its work requests any more.
func (q *QP) Close() error {
	const op = "verbs.QP.Close"
	first, err := q.node.close(op)
	if !first {
		return err
	}
	for _, w := range []*queue{&q.send, &q.recv} {
		w.mu.Lock()
		w.mu.closed = true
		w.mu.Unlock()
	}
	d, lib := q.pd.dev, q.pd.dev.lib
	return lib.destroy(op, &q.node, func() errno {
		q.change.Lock()
		defer q.change.Unlock()
		d.setQP(q.ptr, nil) // before: the library may give the address to the next QP at once
		e := d.unlessRemoved(code(lib.sym.destroyQP, q.ptr))
		if e != 0 {
			d.setQP(q.ptr, q)
		}
		return e
	}, func() {
		lib.arena.put(q.send.mu.wrs)
		lib.arena.put(q.recv.mu.wrs)
		lib.live.qps.Add(-1)
		q.cfg.SendCQ.unreserve(q.cfg.SendWR)
		q.cfg.RecvCQ.unreserve(q.cfg.RecvWR)
		q.cfg.SendCQ.node.leave(nounQP)
		q.cfg.RecvCQ.node.leave(nounQP)
		q.pd.node.leave(nounQP)
	})
}
