package object

import (
	"cmp"
	"io"
	"iter"
	"sync"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
)

// headBytes of a body are read before memory is asked for. A starting value.
const headBytes = 32 << 10

// intake reads a body piece by piece, so that memory is asked for when bytes are there to fill it: a client that sends
// nothing holds the head's few KiB and no more.
type intake struct {
	r     io.Reader
	cut   func() // Body.Interrupt
	buf   *[headBytes]byte
	head  []byte // of buf
	rest  []byte // of head, not yet taken
	left  int64  // body bytes not yet read from r
	err   error  // r's, after rest
	e     *Engine
	lazy  bool      // Body.lazy
	trial *lease    // of rest, when it is not in head; nil otherwise
	lease *lease    // what the body holds while it is read: the trial's, then the slab's. nil before
	began time.Time // when the filling of the slab began; zero while nothing is filled
	// proven says that the body has filled a slab.
	proven bool
	slow   bool
	// slowed is told, while a slab is filled, that the body comes slowly; it may be nil.
	slowed func()
	// admitTimeout bounds the wait for memory.
	admitTimeout time.Duration
	pulled       bool       // Body.Pulled
	dma          bool       // the last slab was within reach of the body's adapter, so nothing is prefetched
	length       int64      // Body.Length
	encrypter    *encrypter // or nil

	// While a Read of r runs, look has lease, began, proven, slow and slowed, under mu; the put's goroutine has them otherwise.
	mu struct {
		sync.Mutex
		since time.Time   // when the Read that runs began; zero while none does
		timer *time.Timer // of the next look; nil when there will be none
		given error       // why the body was given up
	}
}

func (e *Engine) newIntake(body *Body) *intake {
	in := &intake{e: e, r: body.Reader, cut: body.Interrupt, lazy: body.lazy, left: body.Length, length: body.Length,
		pulled: body.Pulled, admitTimeout: cmp.Or(body.AdmitTimeout, e.cfg.AdmitTimeout)}
	if b, ok := e.heads.Get().(*[headBytes]byte); ok {
		in.buf = b
	} else {
		in.buf = new([headBytes]byte)
	}
	in.head = in.buf[:]
	return in
}

// done gives the head back. Nothing is read afterwards.
func (in *intake) done() {
	in.proved()
	in.e.heads.Put(in.buf)
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.mu.timer != nil {
		in.mu.timer.Stop()
	}
}

// prefetch reads the body's next bytes as far as the head goes, or to its end. An error is kept for Read.
func (in *intake) prefetch() {
	if len(in.rest) > 0 || in.err != nil || in.left == 0 || in.dma {
		return
	}
	in.rest = in.head[:in.fill(in.head[:min(int64(len(in.head)), in.left)])]
}

// fill reads the body's next bytes into p, and returns how many there were.
func (in *intake) fill(p []byte) int {
	n, err := io.ReadFull(watched{in}, p)
	if err == io.ErrUnexpectedEOF {
		err = io.EOF
	}
	in.left, in.err = in.left-int64(n), err
	return n
}

// first reads the head and finds out whether the body comes slowly.
func (in *intake) first() {
	began := time.Now()
	in.prefetch()
	in.slow = time.Since(began) > in.e.cfg.HeadTime
}

// Read implements io.Reader. A body that holds memory and turns out to come slowly has to find room among the slow ones
// when another put waits for memory; otherwise it is given up, with Busy.
func (in *intake) Read(p []byte) (int, error) {
	if len(in.rest) > 0 {
		n := copy(p, in.rest)
		if in.rest = in.rest[n:]; len(in.rest) == 0 {
			in.proved()
		}
		return n, nil
	}
	if in.err != nil {
		return 0, in.err
	}
	if !in.began.IsZero() {
		if err := in.pace(0); err != nil {
			return 0, err
		}
	}
	n, err := watched{in}.Read(p)
	in.left -= int64(n)
	return n, err
}

// readPieces fills pieces of buf with the body's next bytes.
func (in *intake) readPieces(buf *shard.Buf, pieces iter.Seq[[]byte]) error {
	if done, err := in.readByDMA(buf, pieces); done {
		return err
	}
	for p := range pieces {
		_, err := io.ReadFull(in, p)
		if err == io.EOF || err == io.ErrUnexpectedEOF { // a reader's own error may wrap these, and says more
			return oerr.Errorf("object.body", oerr.InvalidArgument, "body ended after %d bytes, expected %d: %w", in.length-in.left, in.length, io.ErrUnexpectedEOF)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// watched reads the body under the eyes of look: a client that holds memory and sends nothing is found out while the Read
// is blocked, not after it.
type watched struct{ in *intake }

func (w watched) Read(p []byte) (int, error) {
	in := w.in
	if in.cut == nil || in.lease == nil {
		return in.r.Read(p)
	}
	in.mu.Lock()
	in.mu.since = time.Now()
	if in.mu.timer == nil {
		in.mu.timer = time.AfterFunc(in.e.cfg.HeadTime/4, in.look)
	}
	in.mu.Unlock()

	n, err := in.r.Read(p)

	in.mu.Lock()
	defer in.mu.Unlock()
	in.mu.since = time.Time{}
	if in.mu.given != nil {
		return n, in.mu.given
	}
	return n, err
}

// look is called from time to time while the body is read.
func (in *intake) look() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.mu.since.IsZero() {
		in.mu.timer = nil // the next Read has a new one
		return
	}
	if in.mu.given = in.pace(time.Since(in.mu.since)); in.mu.given != nil {
		in.cut()
		return
	}
	in.mu.timer.Reset(in.e.cfg.HeadTime / 4)
}

// pace judges a body of which nothing has come for so long.
func (in *intake) pace(quiet time.Duration) error {
	if in.slow {
		if in.slowed != nil {
			in.slowed()
		}
		return nil
	}
	if in.pulled || in.lease == nil || !in.late(quiet) || !in.lease.wanted() {
		return nil
	}
	if in.lease == in.trial || !in.e.admit.put.slowDown(in.lease) {
		in.lease.forfeited.Store(true)
		return oerr.Errorf("object.body", oerr.Busy, "the body comes too slowly (nothing for %s, or no slab within %s) while other puts wait for memory",
			quiet.Round(time.Millisecond), in.e.cfg.SlabTime)
	}
	in.slow = true
	return in.pace(quiet)
}

// late reports whether the body takes too long for a slab. One that has not filled any yet may be one of a crowd that never
// will, and has to go on sending.
func (in *intake) late(quiet time.Duration) bool {
	if !in.proven && quiet >= in.e.cfg.HeadTime {
		return true
	}
	return quiet >= in.e.cfg.SlabTime || !in.began.IsZero() && time.Since(in.began) >= in.e.cfg.SlabTime
}
