package verbs

import (
	"fmt"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
)

// maxBatchSGE is how many scatter entries one work request may have here: one with that many fits into a block.
const maxBatchSGE = (batchRoom - sizeSendWR) / sizeSGE

// batchRoom is what a batch may fill of its block: the last word is where the library points at a refused one.
const batchRoom = blockSize - 8

// Opcode is what a send work request does. The values are the library's.
type Opcode uint32

const (
	OpWrite    Opcode = opWrite    // this memory into the peer's
	OpWriteImm Opcode = opWriteImm // the same, and the peer's posted receive completes with Imm
	OpSend     Opcode = opSend     // into the peer's posted receive
	OpSendImm  Opcode = opSendImm  // the same with Imm
	OpRead     Opcode = opRead     // the peer's memory into this
)

func (o Opcode) String() string {
	names := [...]string{"WRITE", "WRITE_WITH_IMM", "SEND", "SEND_WITH_IMM", "READ"}
	if int(o) < len(names) {
		return names[o]
	}
	return fmt.Sprintf("opcode %d", uint32(o))
}

// SendWR is a work request for the send queue.
type SendWR struct {
	ID     uint64 // comes back in the completion
	Op     Opcode
	Local  []SGE  // at most QPConfig.SendSGE; read during the call only
	Remote Remote // WRITE and READ
	Imm    uint32 // host order; with OpWriteImm and OpSendImm
	// Unsignaled asks for no completion on success; errors always complete. Its slot in the queue is free only when a
	// later signalled work request has completed.
	Unsignaled bool
}

// RecvWR is a work request for the receive queue.
type RecvWR struct {
	ID    uint64
	Local []SGE // at most QPConfig.RecvSGE; may be empty for WRITE_WITH_IMM
}

// init takes memory for a batch of work requests with their scatter entries.
func (w *queue) init(lib *Library, wrSize, sges int) (err error) {
	w.maxSGE = sges
	w.batch = batchRoom / (wrSize + sges*sizeSGE)
	w.mu.wrs, err = lib.arena.get(blockSize)
	return err
}

// Post posts work requests in order and returns how many the adapter has taken: with an error, those before the one
// that failed are posted and will complete, the others are not and never will. The caller has credits for them:
// ErrQueueFull means more than SendWR are outstanding.
func (q *QP) Post(wrs ...SendWR) (posted int, err error) {
	const op = "verbs.Post"
	w := &q.send
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.closed {
		return 0, closed(op)
	}
	for i := range wrs {
		if len(wrs[i].Local) > w.maxSGE || wrs[i].Op > OpRead {
			return 0, oerr.Errorf(op, oerr.InvalidArgument, "work request %d: %s with %d scatter entries, expected at most %d", wrs[i].ID, wrs[i].Op, len(wrs[i].Local), w.maxSGE)
		}
	}
	for posted < len(wrs) {
		n := min(len(wrs)-posted, w.batch)
		for i := range n {
			w.putSend(i, n, &wrs[posted+i])
		}
		done, err := w.submit(op, peekPtr(q.pd.dev.ptr+ctxPostSend), q.ptr, n, sizeSendWR)
		if posted += done; err != nil {
			return posted, err
		}
	}
	return posted, nil
}

// PostRecv posts receives, with Post's rules.
func (q *QP) PostRecv(wrs ...RecvWR) (posted int, err error) {
	const op = "verbs.PostRecv"
	w := &q.recv
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.closed {
		return 0, closed(op)
	}
	for i := range wrs {
		if len(wrs[i].Local) > w.maxSGE {
			return 0, oerr.Errorf(op, oerr.InvalidArgument, "receive %d: %d scatter entries, expected at most %d", wrs[i].ID, len(wrs[i].Local), w.maxSGE)
		}
	}
	for posted < len(wrs) {
		n := min(len(wrs)-posted, w.batch)
		for i := range n {
			w.putHead(i, n, sizeRecvWR, wrs[posted+i].ID, wrs[posted+i].Local)
		}
		done, err := w.submit(op, peekPtr(q.pd.dev.ptr+ctxPostRecv), q.ptr, n, sizeRecvWR)
		if posted += done; err != nil {
			return posted, err
		}
	}
	return posted, nil
}

// putHead writes what send and receive work requests begin with: number i of a chain of n. Scatter entries follow the
// chain's last work request.
func (w *queue) putHead(i, n, size int, id uint64, local []SGE) {
	b, off := w.mu.wrs, i*size
	list := n*size + i*w.maxSGE*sizeSGE
	b.put64(off+wrID, id)
	next := uintptr(0)
	if i+1 < n {
		next = b.addr + uintptr(off+size)
	}
	b.putPtr(off+wrNext, next)
	b.putPtr(off+wrSGList, b.addr+uintptr(list))
	b.put32(off+wrNumSGE, uint32(len(local)))
	for j, s := range local {
		at := list + j*sizeSGE
		b.put64(at+sgeAddr, s.Addr)
		b.put32(at+sgeLength, s.Length)
		b.put32(at+sgeLKey, uint32(s.Key))
	}
}

func (w *queue) putSend(i, n int, wr *SendWR) {
	b, off := w.mu.wrs, i*sizeSendWR
	w.putHead(i, n, sizeSendWR, wr.ID, wr.Local)
	var flags uint32
	if !wr.Unsignaled {
		flags |= flagSignaled
	}
	b.put32(off+wrOpcode, uint32(wr.Op))
	b.put32(off+wrFlags, flags)
	b.putBE32(off+wrImm, wr.Imm)
	b.put64(off+wrRemoteAddr, wr.Remote.Addr)
	b.put32(off+wrRKey, uint32(wr.Remote.Key))
}

// submit hands a chain of n to the adapter. Where it refuses one, the library points at it: what is before it is posted.
func (w *queue) submit(op string, fn, qp uintptr, n, size int) (posted int, err error) {
	b := w.mu.wrs
	bad := b.addr + batchRoom
	b.putPtr(batchRoom, 0)
	w.mu.args = [...]uintptr{qp, b.addr, bad}
	e := code(fn, w.mu.args[:]...)
	if e == 0 {
		return n, nil
	}
	if at := peekPtr(bad); at >= b.addr && at < b.addr+uintptr(n*size) {
		posted = int(at-b.addr) / size
	}
	cause := error(e)
	if e == unix.ENOMEM {
		cause = fmt.Errorf("%w: %w", ErrQueueFull, e)
	}
	return posted, oerr.E(op, kindOf(e), cause)
}

// PostRead reads the peer's memory into local.
func (q *QP) PostRead(id uint64, local SGE, remote Remote) error {
	_, err := q.Post(SendWR{ID: id, Op: OpRead, Local: []SGE{local}, Remote: remote})
	return err
}
