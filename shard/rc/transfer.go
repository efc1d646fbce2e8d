package rc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/shard/dc"
	"objstore/shard/internal/staged"
)

// Transfer is one body on its way over a connection. One goroutine owns it. It is a reader of the window (PUT) or a writer
// to it (GET), never both.
type Transfer struct {
	c      *Conn
	win    dc.Window
	slots  *dc.StagingShare
	stream *staged.Stream
	closed bool
}

// Begin takes the connection for one transfer; staging memory is borrowed for each work request. began is when the request's
// headers had been read: the deadlines count from there. Errors, having taken nothing: ErrGone, ErrInUse, dc.ErrLate,
// dc.ErrDown. A connection that should move to another port ends here, with ErrGone.
// When ctx ends, the transfer stops and the connection with it.
func (c *Conn) Begin(ctx context.Context, w dc.Window, began time.Time) (*Transfer, error) {
	if w.Size > maxWindow {
		return nil, fmt.Errorf("%w: %d bytes, expected at most %d", dc.ErrWindow, w.Size, uint64(maxWindow))
	}
	guard := clientwait.FromContext(ctx, began)
	if guard.Expired() {
		return nil, dc.ErrLate
	}
	if err := c.f.ports.Enter(); err != nil {
		return nil, err
	}
	if err := c.claim(); err != nil {
		c.f.ports.Leave()
		if errors.Is(err, ErrInUse) {
			c.count.busy.Add(1)
		}
		return nil, err
	}
	t := &Transfer{c: c, win: w}
	link, caller := t.execute, ""
	if !c.isSelfTest() {
		if err := t.checkPath(ctx); err != nil {
			c.Retire(err)
			c.release()
			c.f.ports.Leave()
			return nil, fmt.Errorf("%w: %w", ErrGone, err)
		}
		link, caller = t.executeOnPath, c.at.caller
	}
	c.count.transfers.Add(1)
	t.slots = c.f.staging.ShareOf(caller)
	t.stream = staged.New(ctx, staged.Config{Link: link, Pool: t.slots, Guard: guard, Window: w.Size, Chunk: c.chunk, Immediate: true,
		BatchBytes: t.batchBytes, QueueDepth: c.o.queueDepth()})
	return t, nil
}

// Write copies p and sends what fills a slot. It returns when p may be reused; that the bytes have arrived is what Close
// says. An error is final.
func (t *Transfer) Write(p []byte) (int, error) { return t.stream.Write(p) }

// Read gives the window's next bytes, in order; io.EOF after its last, which closes the transfer. An error is final.
func (t *Transfer) Read(p []byte) (int, error) {
	n, err := t.stream.Read(p)
	if err == io.EOF {
		if err := t.Close(); err != nil {
			return n, err
		}
	}
	return n, err
}

// Close ends the transfer. A writer's last bytes are sent first. When it returns nothing is posted any more and, with a nil
// error, every byte that was written has been acknowledged. An error other than dc.ErrStaging ends the connection. Close may
// be called again, and then returns the same.
func (t *Transfer) Close() error {
	err := t.stream.Close()
	if t.closed {
		return err
	}
	t.closed = true
	t.slots.Close()
	if staged.Overloaded(err) { // clients keep the connection after this decline
		t.c.count.busy.Add(1)
	} else if err != nil {
		t.c.Retire(err)
	}
	t.c.release()
	t.c.f.ports.Leave()
	return err
}
