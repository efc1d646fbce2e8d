package rdma

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/internal/rdmadev"
)

// endpoint is one generation of a path: queue pairs connected to the same number of the other node's.
type endpoint struct {
	p       *path
	r       *rail
	o       *opened
	hold    *rdmadev.Hold
	gen     uint64
	mtu     verbs.MTU
	chunk   int         // bytes of the largest READ both sides make
	addr    portAddress // of the rail when the endpoint was made
	source  source
	peer    hello
	mine    hello
	cq      queue
	qps     []pair
	credits *semaphore.Weighted // work requests, of all queue pairs together
	share   *semaphore.Weighted // of the rail's bytes in flight
	ctx     context.Context     // of the completions' goroutine
	cancel  context.CancelFunc
	polling chan struct{} // closed when that goroutine has ended; nil before it began
	born    time.Time
	began   time.Time     // when polling began
	last    atomic.Int64  // nanoseconds from began to the last completion, so that a step of the clock is no stall
	gone    chan struct{} // closed when the queue pairs are destroyed
	ended   int           // queue pairs destroyed, from the first; bury's
	mu      struct {
		sync.Mutex
		slots     []slot // one for each credit
		free      []int32
		out       [queuePairs]int // work requests posted
		posted    int
		retired   bool
		reason    shard.Reason
		cause     shard.Reason  // of the failed completion seen last
		drained   chan struct{} // closed when retired and nothing is posted
		abandoned []*offer
		wrs       [postBatch]verbs.SendWR // scratch of post
		sges      [postBatch]verbs.SGE
	}
}

// slot is one posted work request. Its number and seq make the request's id, so that a completion of an earlier use of
// the slot is known for what it is.
type slot struct {
	tr  *transfer
	qp  int
	n   uint32
	seq uint32
	// Only the last READ of a post is signaled. The others end with the completion of a later one.
	follows bool   // it is not the first of its post
	before  uint64 // id of the READ before it
}

// newEndpoint makes the queue pairs of one side. The device is held until the endpoint is gone, and Close waits for its burial.
func newEndpoint(p *path, gen uint64, remote remoteRail) (*endpoint, error) {
	r := p.r
	if err := r.f.enter(); err != nil {
		return nil, err
	}
	o, hold, port, err := r.hold()
	if err != nil {
		r.f.wg.Done()
		return nil, err
	}
	e := &endpoint{p: p, r: r, o: o, hold: hold, gen: gen, born: time.Now(), gone: make(chan struct{}), credits: semaphore.NewWeighted(int64(r.f.cfg.work())),
		share: semaphore.NewWeighted(max(r.f.cfg.Inflight/peerShare, MinInflight))}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.mu.drained = make(chan struct{})
	e.mu.slots = make([]slot, r.f.cfg.work())
	for i := range e.mu.slots {
		e.mu.free = append(e.mu.free, int32(i))
	}
	if err := e.make(port, remote); err != nil {
		e.retire(shard.ReasonConnecting)
		return nil, err
	}
	return e, nil
}

func (e *endpoint) make(port verbs.Port, remote remoteRail) error {
	f, r := e.r.f, e.r
	grh := port.GRHRequired && port.LinkLayer == verbs.LinkInfiniBand
	e.addr = r.address()
	e.source = e.addr.sourceFor(&f.cfg, remote.gids)
	var err error
	// As many entries as there are credits, and as many credits as all send queues have room: nothing can overrun.
	if e.cq, err = e.o.Dev.CreateQueue(f.cfg.work()); err != nil {
		return err
	}
	limits := e.o.Dev.Limits()
	var psn [4 * queuePairs]byte
	rand.Read(psn[:])
	e.mine = hello{rail: remote.number, grh: grh, link: port.LinkLayer, mtu: port.ActiveMTU,
		class: e.source.class.Traffic, sl: e.source.class.Service, pkey: e.addr.pkey,
		initiator: uint8(max(1, min(limits.MaxQPInitRdAtom, maxRdAtomic))), responder: uint8(max(1, min(limits.MaxQPRdAtom, maxRdAtomic))),
		lid: e.addr.lid, start: f.cfg.Start, gen: e.gen, gid: e.source.gid, chunk: uint32(min(chunkSize, int(port.MaxMsg))),
		probeKey: e.o.slabs[0].RKey(), probeAddr: e.o.slabs[0].Addr(0)}
	for i := range queuePairs {
		qp, err := e.o.PD.CreatePair(e.cq, f.cfg.work()/queuePairs)
		if err != nil {
			return err
		}
		e.qps = append(e.qps, qp)
		r.n.qps.Add(1)
		if err := qp.Init(verbs.InitAttr{Port: r.cfg.Port, PKeyIndex: e.addr.pkeyIndex, Access: verbs.AccessRemoteRead}); err != nil {
			return err
		}
		e.mine.qps[i] = qpHello{qp.Num(), binary.LittleEndian.Uint32(psn[4*i:]) & psnMask}
	}
	return nil
}

// connect brings the queue pairs into service towards the other side. It may block for a second or more while the kernel
// looks for an address that does not answer.
func (e *endpoint) connect(peer hello) error {
	if peer.link != e.mine.link {
		return oerr.Errorf("rdma.connect", oerr.InvalidArgument, "node %d has link layer %s, expected %s", e.p.node, peer.link, e.mine.link)
	}
	if peer.pkey != 0 && e.mine.pkey != 0 && !verbs.PKeysMatch(peer.pkey, e.mine.pkey) {
		return oerr.Errorf("rdma.connect", oerr.InvalidArgument,
			"node %d has P_Key 0x%04x and node %d has 0x%04x: set OBJ_RDMA_PKEY to a partition in which all nodes are full members",
			e.p.node, peer.pkey, e.r.f.self.Load(), e.mine.pkey)
	}
	e.peer, e.mtu, e.chunk = peer, min(peer.mtu, e.mine.mtu), int(min(peer.chunk, e.mine.chunk))
	gid, err := e.o.Dev.FindGID(e.r.cfg.Port, e.source.gid, e.r.kind)
	if err != nil {
		return err
	}
	path := verbs.Path{Port: e.r.cfg.Port, GIDIndex: gid.Index, DGID: peer.gid, DLID: peer.lid, HopLimit: hopLimit,
		Global: peer.link != verbs.LinkInfiniBand || peer.grh || e.mine.grh, TrafficClass: e.mine.class, SL: e.mine.sl}
	for i, qp := range e.qps {
		if err := qp.RTR(verbs.RTRAttr{Path: path, MTU: e.mtu, DestQPN: peer.qps[i].num, RecvPSN: peer.qps[i].psn,
			MaxDestRdAtomic: min(e.mine.responder, peer.initiator), MinRNRTimer: minRNRTimer}); err != nil {
			return err
		}
		if err := qp.RTS(verbs.RTSAttr{SendPSN: e.mine.qps[i].psn, Timeout: ackTimeout, RetryCount: retryCount, RNRRetry: retryCount,
			MaxRdAtomic: min(e.mine.initiator, peer.responder)}); err != nil {
			return err
		}
	}
	e.began = time.Now()
	e.polling = make(chan struct{})
	go e.complete()
	return nil
}

// complete takes completions until the endpoint is gone. Where they come close together the queue is polled a little
// before its event is armed.
func (e *endpoint) complete() {
	defer close(e.polling)
	var buf [pollBatch]verbs.Completion
	var gap pace
	for {
		n, err := e.cq.Wait(e.ctx, buf[:])
		if err != nil {
			if e.ctx.Err() == nil { // the queue itself failed: nothing of it can be trusted
				e.retire(shard.ReasonTransport)
			}
			return
		}
		for n > 0 && e.take(buf[:n]) && gap.short(time.Now(), n) {
			n = e.poll(buf[:])
		}
	}
}

// poll looks for completions for up to pollFor. A queue that fails is found out by the next Wait.
func (e *endpoint) poll(buf []verbs.Completion) int {
	for end := time.Now().Add(pollFor); ; runtime.Gosched() {
		n, err := e.cq.Poll(buf)
		if n > 0 || err != nil || time.Now().After(end) {
			return n
		}
	}
}

// pace is how far apart completions have come lately.
type pace struct {
	last time.Time
	gap  time.Duration // between two completions, smoothed
}

// short notes n completions that came by now, and reports whether the next may be expected within pollFor.
func (p *pace) short(now time.Time, n int) bool {
	gap := min(now.Sub(p.last)/time.Duration(n), paceMost)
	p.last = now
	p.gap += (gap - p.gap) / paceWeight
	return p.gap < pollFor
}

// take notes completions and reports whether more are to come.
func (e *endpoint) take(cs []verbs.Completion) (busy bool) {
	if len(cs) > 0 {
		e.last.Store(int64(time.Since(e.began)))
	}
	var failed shard.Reason
	e.mu.Lock()
	for i := range cs {
		if r := e.takeLocked(&cs[i]); failed == shard.ReasonNone {
			failed = r
		}
	}
	busy = e.mu.posted > 0
	e.mu.Unlock()
	if failed != shard.ReasonNone {
		e.retire(failed)
	}
	return busy
}

// takeLocked notes one completion and returns why the endpoint has failed, if it has.
func (e *endpoint) takeLocked(c *verbs.Completion) shard.Reason {
	id := uint32(c.ID)
	if !e.postedLocked(c.ID) {
		e.r.n.unknown.Add(1)
		return shard.ReasonNone
	}
	s := &e.mu.slots[id]
	err := c.Err()
	if err == nil && c.Bytes != s.n {
		err = oerr.Errorf("rdma.pull", oerr.Unavailable, "%d bytes were read, expected %d", c.Bytes, s.n)
	}
	reason := shard.ReasonNone
	if err != nil {
		reason = e.r.n.status(c.Status)
		switch {
		case reason != shard.ReasonEnded:
			e.mu.cause = reason
		case !e.mu.retired && e.mu.cause != shard.ReasonNone: // flushed behind the one that failed
			reason = e.mu.cause
		case !e.mu.retired: // flushed, and not by this side: the device gave the queue pair up
			reason = shard.ReasonTransport
		}
	}
	// A queue pair completes in order, so earlier READs without a completion of their own have succeeded.
	for ; s.follows && e.postedLocked(s.before); s = &e.mu.slots[uint32(s.before)] {
		e.freeLocked(uint32(s.before), shard.ReasonNone, nil)
	}
	e.freeLocked(id, reason, err)
	return reason
}

// postedLocked reports whether the work request with this id is outstanding.
func (e *endpoint) postedLocked(id uint64) bool {
	i := uint32(id)
	return int(i) < len(e.mu.slots) && e.mu.slots[i].tr != nil && e.mu.slots[i].seq == uint32(id>>32)
}

// freeLocked ends a slot's work request.
func (e *endpoint) freeLocked(id uint32, reason shard.Reason, err error) {
	s := &e.mu.slots[id]
	tr := s.tr
	if reason == shard.ReasonEnded && e.mu.retired { // flushed because of what the endpoint was retired for
		reason = e.mu.reason
	}
	if err != nil && (tr.err == nil || tr.reason == shard.ReasonEnded) { // a flush is the consequence of something else
		tr.err, tr.reason = err, reason
	}
	e.mu.out[s.qp]--
	e.mu.posted--
	s.tr = nil
	s.seq++
	e.mu.free = append(e.mu.free, int32(id))
	if tr.pending--; tr.pending == 0 {
		close(tr.done)
	}
	if e.mu.retired && e.mu.posted == 0 {
		close(e.mu.drained)
	}
}

// post posts a transfer's READs to the queue pair that has the least to do, in one go: several transfers make use of
// all. The caller has a credit for each.
func (e *endpoint) post(tr *transfer, reads []read) error {
	const op = "rdma.post"
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.retired {
		return shard.Unmoved(op, e.lostLocked(), "the connection was given up")
	}
	for len(reads) > 0 {
		qp, n := e.roomLocked(len(reads))
		posted, err := e.postLocked(tr, qp, reads[:n])
		e.r.n.reads.Add(uint64(posted))
		if err != nil {
			tr.err, tr.reason = oerr.E(op, oerr.Unavailable, err), shard.ReasonTransport
			if tr.pending == 0 {
				close(tr.done)
			}
			go e.retire(shard.ReasonTransport) // not under the lock
			return nil
		}
		reads = reads[n:]
	}
	return nil
}

// lostLocked is why a transfer finds its endpoint retired: what another one ran into, where there is such a thing.
func (e *endpoint) lostLocked() shard.Reason {
	if e.mu.reason == shard.ReasonEnded {
		return shard.ReasonGeneration
	}
	return e.mu.reason
}

// roomLocked picks the queue pair with the least posted, and says how many of n it can take. Credits guarantee one.
func (e *endpoint) roomLocked(n int) (qp, room int) {
	for i := range e.mu.out {
		if e.mu.out[i] < e.mu.out[qp] {
			qp = i
		}
	}
	return qp, min(n, len(e.mu.slots)/queuePairs-e.mu.out[qp], len(e.mu.wrs))
}

// postLocked posts reads to one queue pair and returns how many the device took: with an error, the others never
// complete.
func (e *endpoint) postLocked(tr *transfer, qp int, reads []read) (int, error) {
	first := len(e.mu.free) - len(reads)
	ids := e.mu.free[first:]
	for i, rd := range reads {
		e.mu.sges[i] = rd.local
		e.mu.wrs[i] = verbs.SendWR{ID: uint64(e.mu.slots[ids[i]].seq)<<32 | uint64(ids[i]), Op: verbs.OpRead, Local: e.mu.sges[i : i+1], Remote: rd.remote,
			Unsignaled: i < len(reads)-1}
	}
	// If only some are posted, none of them is signaled. The caller retires the endpoint, which frees them after drainLimit.
	n, err := e.qps[qp].Post(e.mu.wrs[:len(reads)]...)
	for i, id := range ids[:n] {
		s := &e.mu.slots[id]
		s.tr, s.qp, s.n = tr, qp, reads[i].local.Length
		if s.follows = i > 0; s.follows {
			s.before = e.mu.wrs[i-1].ID
		}
	}
	copy(ids, ids[n:])
	e.mu.free = e.mu.free[:first+len(reads)-n]
	tr.pending += n
	e.mu.out[qp] += n
	e.mu.posted += n
	return n, err
}
