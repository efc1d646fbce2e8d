// Package staged streams a body between staging memory and a window of a client's memory, for both DC and RC.
//
// A Stream borrows one staging slot for each work request and hands the requests to its Link in batches. Streams wait
// for slots in arrival order, so they take turns. A stream whose caller is busy elsewhere gives its slots back to those
// that wait: the caller may be waiting for an engine buffer that one of them holds.
//
// One goroutine owns a Stream, and either reads or writes it.
//
//	stream.go  Stream, its Link and Pool, closing
//	batch.go   the goroutine that executes batches
//	slots.go   borrowing and reclaiming slots
//	read.go    PUT
//	write.go   GET
//	scatter.go batched GET: one body for many destinations
//	dma.go     transfers to and from the caller's registered buffers, without slots; batchsize.go sizes their batches
//	buffers.go those buffers as a Link sees them, and the memory of a stuck Link
package staged

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard"
)

// Depth is the most staged work requests, and so slots, that one stream has at a time.
const Depth = 4

// Errors of streams and links.
var (
	ErrWindow  = errors.New("past the end of the client's window")
	ErrStaging = errors.New("the staging memory is in use")
	ErrBusy    = errors.New("every DC initiator is in use")
	ErrStuck   = errors.New("the adapter could not be stopped")

	errClosed = errors.New("the transfer is closed")
)

// Request is one work request.
type Request struct {
	Op     verbs.Opcode
	Slot   int
	Start  int    // of the bytes in the slot
	Length int    // bytes
	Offset uint64 // in the client's window
	Total  uint32 // with OpWriteImm, the bytes of the whole body

	Buf  *shard.Buf // if not nil, the request has no slot
	Data []byte     // its Length bytes, inside Buf
}

// Within reports whether the request stays inside a window of size bytes.
func (r Request) Within(size uint64) bool {
	return r.Offset <= size && uint64(r.Length) <= size-r.Offset
}

// Link posts a batch before postBy and waits for its completions. When ctx ends, it stops what it posted. After it
// returns, the adapter no longer touches either memory, unless the error wraps ErrStuck: the link then owns the slots
// and has retained the buffers.
// ErrBusy and clientwait.ErrLate mean that nothing was posted and the batch may be tried again.
type Link func(ctx context.Context, postBy time.Time, batch []Request) error

// Pool lends slots of registered memory.
type Pool interface {
	// Take waits in arrival order for one slot. It fails with ErrStaging when ctx ends.
	Take(ctx context.Context, most int) ([]int, error)
	// TakeSpare returns a slot only while there are plenty.
	TakeSpare() (slot int, ok bool)
	// Contended reports whether a Take is waiting.
	Contended() bool
	Put(slots []int)
	Slot(i int) []byte
}

// Config describes a stream.
type Config struct {
	Link       Link
	Pool       Pool
	Guard      *clientwait.Guard
	Window     uint64 // bytes
	Chunk      int    // most bytes of one work request; at most one slot
	Immediate  bool   // the last WRITE carries immediate data
	Repeatable bool   // the link still works after it has stopped a batch
	QueueDepth int    // most work requests in a staged batch; Depth are always allowed

	// BatchBytes returns the most bytes that an unstaged batch may carry now. Depth chunks are always
	// allowed, and are the limit if it is nil.
	BatchBytes func() int64
}

// piece is a Request on its way through the worker.
type piece struct {
	Request
	done chan struct{} // closed when the worker has finished with it
	held bool          // after done: the READ succeeded and its slot is still borrowed
}

// Stream is one body in transfer. Its first error is final.
type Stream struct {
	cfg     Config
	ctx     context.Context
	cancel  context.CancelFunc
	err     atomic.Pointer[error]
	queue   chan *piece   // to the worker; a subset of pieces, so a send never blocks
	closing chan struct{} // closed by Close
	worker  sync.WaitGroup
	extents []extent // nil unless scattered; set before the worker starts

	// The owner holds mu for the whole of each call. reclaim only tries the lock, so nothing waits behind a transfer.
	mu      sync.Mutex
	pieces  []*piece // submitted, oldest first; at most Depth
	filling *Request // the WRITE being filled, or nil
	offset  uint64   // in the window, of the owner's next byte
	last    []byte   // the last byte written, unless it has carried the immediate data
	started bool     // the goroutines run; a stream that borrows no slot needs none
	active  bool     // the owner has called since reclaim last looked
	closed  bool
	result  error

	paceBytes int64 // what the link moves in batchTime, judging by the last unstaged batch
}

// New starts a stream, which the caller must close. When ctx ends, posted work is stopped.
func New(ctx context.Context, cfg Config) *Stream {
	s := &Stream{cfg: cfg, queue: make(chan *piece, Depth), closing: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

// fail records err unless there is an earlier error, and returns the first.
func (s *Stream) fail(err error) error {
	s.err.CompareAndSwap(nil, &err)
	s.cancel()
	return s.failure()
}

func (s *Stream) failure() error {
	if err := s.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Close sends a writer's last bytes and returns when nothing is posted any more. A nil error means that every written
// byte was acknowledged. Further calls return the same result.
func (s *Stream) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return s.result
	}
	s.closed = true
	s.result = s.finishWriting()
	_ = s.fail(errClosed) // stops read-ahead
	close(s.queue)
	close(s.closing)
	s.worker.Wait()
	s.dropPieces()
	if s.filling != nil {
		s.release(s.filling.Slot)
	}
	return s.result
}
