package verbs

// sendQueue counts the outstanding work requests of a DC initiator. libmlx5 cannot be left to do that: when its queue is
// full it reports ENOMEM, but only after its setters have overwritten the last accepted request with the refused one.
//
// The library gets a sequence number as each request's ID. A completion then also frees the unsignaled requests before
// it, whatever IDs the caller chose. The mutex of the initiator's CQ guards a sendQueue.
type sendQueue struct {
	ids        []uint64 // ring of the callers' IDs, by sequence number
	head, tail uint64   // sequence numbers in [tail, head) are outstanding
}

// push takes room for a whole batch and returns its first sequence number. It reports false if the batch does not fit.
func (s *sendQueue) push(wrs []DCWR) (first uint64, ok bool) {
	size := uint64(len(s.ids))
	if s.head-s.tail+uint64(len(wrs)) > size {
		return 0, false
	}
	first = s.head
	for i := range wrs {
		s.ids[s.head%size] = wrs[i].ID
		s.head++
	}
	return first, true
}

// sendQueues holds the send queues of a CQ's initiators, by queue pair number.
type sendQueues map[uint32]*sendQueue

// retire frees the requests up to a completion and restores the caller's ID. It leaves other QPs' completions alone.
func (m sendQueues) retire(c Completion) Completion {
	if s := m[c.QPN]; s != nil {
		s.tail = c.ID + 1
		c.ID = s.ids[c.ID%uint64(len(s.ids))]
	}
	return c
}

// withQueue runs f under the mutex that guards the initiator's send queue.
func (d *DCI) withQueue(f func()) {
	cq := d.qp.cfg.SendCQ
	cq.mu.Lock()
	defer cq.mu.Unlock()
	f()
}

// track makes the CQ retire the initiator's completions.
func (d *DCI) track() {
	cq := d.qp.cfg.SendCQ
	d.withQueue(func() {
		if cq.mu.initiators == nil {
			cq.mu.initiators = sendQueues{}
		}
		cq.mu.initiators[d.qp.num] = &d.sq
	})
}

// untrack undoes track for a destroyed initiator, whose number a new one may already have.
func (d *DCI) untrack() {
	cq := d.qp.cfg.SendCQ
	d.withQueue(func() {
		if cq.mu.initiators[d.qp.num] == &d.sq {
			delete(cq.mu.initiators, d.qp.num)
		}
	})
}
