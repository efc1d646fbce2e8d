package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/internal/oerr"
)

// Close waits this long for each of its steps.
const (
	closeFlushTimeout  = 1500 * time.Millisecond // to flush and close the stores
	closeDetachTimeout = 400 * time.Millisecond  // to close them without the drive
	closeUnlockTimeout = 100 * time.Millisecond  // to release the file locks
)

// abortError is a failure that the caller knows of, so Config.Fatal is not called.
type abortError struct{ error }

func (e abortError) Unwrap() error { return e.error }

// Abort puts the host in the failed state (see Config.Fatal) without calling Fatal and without flushing. It is for a
// drive that the caller knows is gone. It does not block. The caller still has to call Close.
func (h *Host) Abort(cause error) {
	if cause == nil {
		cause = errors.New("aborted")
	}
	h.fail(abortError{cause})
}

// fail puts the host in the failed state. The first cause counts.
func (h *Host) fail(err error) { h.stores.fs.fail(err) }

// failure returns why the host has failed, or nil.
func (h *Host) failure() error { return h.stores.fs.err() }

// refusal returns the error for calls to a closed or failed host, and nil while it runs. A failure gets the given kind.
// Its cause is not wrapped, because callers take oerr.Corrupt anywhere in a chain for damage to what they asked for.
func (h *Host) refusal(op string, kind oerr.Kind) error {
	select {
	case <-h.closed:
		return oerr.Errorf(op, oerr.Closed, "the host was closed")
	default:
	}
	if err := h.failure(); err != nil {
		return oerr.Errorf(op, kind, "%s", storeFailed(err))
	}
	return nil
}

func storeFailed(cause error) string { return "the drive's metadata store failed: " + cause.Error() }

// supervise waits for a failure or for Close. It then answers all callers, waits for the host's goroutines and closes
// the stores. A hanging drive can block it for ever.
func (h *Host) supervise() {
	defer close(h.done)
	select {
	case <-h.stores.fs.failed:
	case <-h.closed:
	}
	failure := h.failure()
	h.in.close(h.refusal("host", oerr.NotLeader))
	h.cancel()
	if failure != nil && !errors.As(failure, new(abortError)) {
		go h.cfg.Fatal(fmt.Errorf("host: drive %s: %w", h.cfg.Dir, failure))
	}
	h.starting.Lock()   // from here on, background starts nothing
	h.starting.Unlock() //nolint:staticcheck // waiting is all that is wanted
	h.wg.Wait()
	for j := h.hashes.pop(); j != nil; j = h.hashes.pop() {
		_ = j.rows.close() // nothing was read
	}
	for _, r := range *h.replicas.Load() { // views end before the stores do
		r.shared.view.Lock()
		r.shared.view.Unlock() //nolint:staticcheck // waiting is all that is wanted
	}
	h.receiver.close()
	if err := h.stores.close(); failure == nil && !errors.As(err, new(abortError)) {
		h.err = err
	}
}

// background runs f in a goroutine that ends before the stores are closed. It returns false if the host has stopped.
func (h *Host) background(f func()) bool {
	h.starting.Lock()
	defer h.starting.Unlock()
	if h.ctx.Err() != nil {
		return false
	}
	h.wg.Go(f)
	return true
}

// onDrive runs f, which uses the drive, and waits for its result or until the host stops.
func (h *Host) onDrive(op string, f func() error) error {
	result := make(chan error, 1)
	var err error
	if h.background(func() { result <- f() }) {
		select {
		case err = <-result:
		case <-h.ctx.Done():
		}
	}
	if refused := h.refusal(op, oerr.Unavailable); refused != nil {
		return refused
	}
	return err
}

// maxAdminCalls limits the creations and destructions that may wait for a drive that hangs.
const maxAdminCalls = 64

// adminOnDrive is onDrive for a creation or destruction. It also stops waiting when ctx ends.
func (h *Host) adminOnDrive(ctx context.Context, op string, f func() error) error {
	if h.adminCalls.Add(1) > maxAdminCalls {
		h.adminCalls.Add(-1)
		return oerr.Errorf(op, oerr.Busy, "%d calls are waiting for the drive", maxAdminCalls)
	}
	result := make(chan error, 1)
	go func() {
		defer h.adminCalls.Add(-1)
		result <- h.onDrive(op, f)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return oerr.Errorf(op, oerr.KindOf(ctx.Err()), "it continues in the background: %w", ctx.Err())
	}
}

// Close stops everything, flushes the state and closes the stores. Calls under way get oerr.Closed. It returns an error
// only if a store fails while it closes.
//
// Close returns within 2 s. If the drive is too slow, it gives up the flush, which loses nothing: the next Open replays
// the log. Afterwards no further operation on Dir starts. Goroutines that hang in a system call stay until it returns,
// and keep the stores' memory. The file locks are released once no write is in flight; until then, Open returns oerr.Busy.
func (h *Host) Close() error {
	h.once.Do(func() {
		close(h.closed)
		if !within(closeFlushTimeout, h.done) {
			err := fmt.Errorf("closing %s timed out after %s", h.cfg.Dir, closeFlushTimeout)
			h.Abort(err)
			h.cfg.OnEvent(Event{Kind: EventStore, Text: err.Error()})
		}
		if within(closeDetachTimeout, h.done) {
			h.closeErr = h.err
			return
		}
		h.stores.fs.unlockSoon()
	})
	return h.closeErr
}

// within reports whether ch is closed within the timeout.
func within(timeout time.Duration, ch <-chan struct{}) bool {
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-ch:
		return true
	case <-t.C:
		return false
	}
}
