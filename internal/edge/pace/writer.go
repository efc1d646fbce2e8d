package pace

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"objstore/internal/base/fair"
)

const (
	smallPiece  = 64 << 10  // the backlog that needs no allowance
	gatherBytes = 256 << 10 // the most that is copied to share one system call
	largePiece  = 1 << 20   // longer pieces save no more CPU time
	smallBody   = 192 << 10 // a body of up to this size leaves in one system call

	// An allowance is one of this many parts of what a lone user could still take, within the two
	// bounds. So allowances reach their minimum before that user is refused one.
	allowanceParts = 32
	minAllowance   = 2 * largeBufferBytes
	maxAllowance   = 4 << 20 // the default limit of a send buffer in Linux
	// earnBytes is how much a slow client must take without delay before it gets an allowance again.
	earnBytes = 1 << 20

	patience  = 50 * time.Millisecond // a longer wait counts as a delay
	stallTime = time.Second           // a longer wait ends an allowance
)

// Response is the protocol above a Conn. Its Write must lead to the Conn's.
type Response interface {
	io.Writer
	// Flush writes what the protocol has buffered.
	Flush() error
	// Caller returns the name under which allowances are taken.
	Caller() string
	// Delayed is called whenever the client has delayed the response by some tens of milliseconds
	// in all. It must not block.
	Delayed()
}

// Config describes the response of a Writer.
type Config struct {
	Conn     *Conn
	Response Response
	Secure   bool // TLS lies between the two

	// A client loses its connection if it takes nothing for IdleTimeout. It also does if the Writer
	// has waited longer in all than IdleTimeout plus the time of its bytes at MinRate per second.
	IdleTimeout time.Duration
	MinRate     int64
}

// Writer writes a response in pieces, and waits for the client between them.
//
// Thousands of clients may stall at once, so each may leave only a small piece in the backlog, and
// about as much unsent in the kernel. But small pieces cost a fast client many system calls and
// wake-ups. A long body therefore takes an allowance of megabytes from the Conn's budget, if the
// caller's share permits. It gives the allowance up when the client stalls, and at its end.
//
// Invariant: whatever exceeds the small limits is charged to the budget, until the kernel has sent
// it or the connection is reset.
type Writer struct {
	Config

	left      int64 // bytes of the body that are still to come
	fragments bool  // the body comes in many short writes
	small     bool  // it has at most smallBody bytes

	written int64 // bytes of all bodies
	queued  int   // those that were written since the backlog was last empty
	refused bool  // the socket is full

	allowance int        // bytes; 0 if there is none, or if it is being given up
	charge    fair.Lease // pays for the allowance
	earnedAt  int64      // the value of written from which an allowance may be taken

	waited    time.Duration // for the client, in all
	delayedAt time.Duration // the value of waited at the last call of Delayed
}

// Begin starts a body of the given length, or a part of one. Finish must follow. With fragments,
// short writes stay in the backlog until it is worth a system call, or until Wait.
func (w *Writer) Begin(length int64, fragments bool) {
	w.left = length
	w.fragments = fragments
	w.small = length <= smallBody
}

// Offer writes a prefix of p. It returns a short count without an error if the client has not made
// room by the deadline; a zero deadline is none. After Wait, it takes 64 KiB without waiting.
func (w *Writer) Offer(p []byte, deadline time.Time) (total int, err error) {
	for total < len(p) {
		w.takeAllowance()
		m, room := w.plan(len(p)-total, deadline)
		if room <= 0 {
			if done, err := w.drain(context.Background(), deadline); !done {
				return total, err
			}
			continue
		}
		w.Conn.pace(m)
		n, err := w.Response.Write(p[total:min(len(p), total+room)])
		total, w.queued = total+n, w.queued+n
		w.written, w.left = w.written+int64(n), w.left-int64(n)
		if err == nil && w.left == 0 {
			err = w.Response.Flush()
		}
		w.observe()
		if err != nil {
			return total, err
		}
	}
	if gathering := w.left > 0 && (w.small || w.fragments); !gathering && !w.refused {
		_, err = w.Conn.flush(0)
		w.observe()
	}
	return total, err
}

// plan returns how to write the next of n bytes, and how many of them the backlog has room for.
func (w *Writer) plan(n int, deadline time.Time) (m mode, room int) {
	m.direct = !w.Secure && (!w.small || int64(n) == w.left) && (!w.fragments || n >= gatherBytes/2)
	piece := min(w.allowance/2, largePiece)
	m.allowed = w.allowance - piece
	switch {
	case w.allowance == 0 || w.refused:
		room = smallPiece - w.queued
	case m.direct:
		// A quick client rarely leaves a backlog, so a longer piece is paid for only during its write.
		long, quick := min(n, largePiece), w.written >= w.earnedAt+earnBytes
		if long > piece && quick && w.charge.TryGrow(int64(m.allowed+long)) {
			piece = long
		}
		room = piece - w.queued
	default:
		room = gatherBytes - w.queued
	}
	if m.direct && min(n, room) > smallPiece { // a short wait is cheaper than a long copy
		m.patience = until(deadline, patience)
	}
	return m, room
}

func (w *Writer) takeAllowance() {
	if w.charge.Size() > 0 || w.queued > 0 || w.left <= smallPiece || w.written < w.earnedAt {
		return
	}
	budget := w.Conn.budget
	size := min(max((budget.Largest()-budget.Used())/allowanceParts, minAllowance), maxAllowance)
	var ok bool
	if w.charge, ok = budget.TryAcquire(w.Response.Caller(), min(size, w.left+largeBufferBytes)); ok {
		w.allowance = int(size)
	} else {
		w.earnedAt = w.written + earnBytes
	}
}

// Wait returns when the backlog is empty, and at once if it already is.
func (w *Writer) Wait(ctx context.Context) error {
	_, err := w.drain(ctx, time.Time{})
	return err
}

// Waited returns how long the Writer has waited for its client, in all.
func (w *Writer) Waited() time.Duration { return w.waited }

// Finish sends what is left, even of an incomplete body, and returns the allowance. Afterwards the
// Conn is an ordinary connection, or is closed if there is an error.
func (w *Writer) Finish() error {
	w.giveUpAllowance()
	for {
		if err := w.Wait(context.Background()); err != nil {
			return err
		}
		if w.Conn.unpace() {
			break
		}
	}
	if w.waited == 0 {
		return nil
	}
	// The waits have replaced the socket's deadline, and the protocol may have a trailer to send.
	return w.Conn.SetWriteDeadline(time.Now().Add(w.IdleTimeout))
}

func (w *Writer) giveUpAllowance() {
	if w.allowance > 0 {
		w.allowance = 0
		w.Conn.shrink()
	}
}

// drain reports whether the backlog became empty before the deadline. It closes the connection of
// a client that breaks the time limits.
func (w *Writer) drain(ctx context.Context, deadline time.Time) (bool, error) {
	began := w.waited
	movedAt := w.waited
	acknowledged := int64(-1)
	for step := patience; ; step = min(stallTime, w.IdleTimeout/8) {
		done, err := w.Conn.flush(until(deadline, step))
		w.observe()
		if !done && err == nil {
			w.earnedAt = w.written + earnBytes
			if w.waited-began >= stallTime {
				w.giveUpAllowance()
			}
			if now := w.Conn.acknowledged(); now != acknowledged {
				acknowledged, movedAt = now, w.waited
			}
			err = w.checkLimits(w.waited - movedAt)
		}
		if err != nil {
			w.Conn.abort(err)
			w.allowance = 0
		}
		if w.allowance == 0 && (done || err != nil) {
			w.charge.Release()
		}
		if done || err != nil || until(deadline, step) <= 0 {
			return done, err
		}
		if err := ctx.Err(); err != nil {
			return false, err
		}
	}
}

func (w *Writer) checkLimits(idle time.Duration) error {
	switch {
	case idle >= w.IdleTimeout:
		return fmt.Errorf("the client took nothing for %v: %w", w.IdleTimeout, os.ErrDeadlineExceeded)
	case (w.waited - w.IdleTimeout).Seconds() > float64(w.written)/float64(w.MinRate):
		return fmt.Errorf("the client took less than %d bytes per second: %w", w.MinRate, os.ErrDeadlineExceeded)
	}
	return nil
}

// observe accounts for what the Conn has done since the last call.
func (w *Writer) observe() {
	p := w.Conn.report()
	w.refused = p.refused
	if !p.pending {
		w.queued = 0
		if w.allowance > 0 {
			w.charge.Shrink(int64(w.allowance)) // what plan has borrowed
		}
	}
	w.waited += p.blocked
	if w.waited-w.delayedAt >= patience {
		w.delayedAt = w.waited
		w.Response.Delayed()
	}
}

// until returns the time that is left before a deadline, but at most limit.
func until(deadline time.Time, limit time.Duration) time.Duration {
	if deadline.IsZero() {
		return limit
	}
	return min(limit, time.Until(deadline))
}
