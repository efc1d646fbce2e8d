package store

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	backoff "objstore/internal/base/retry"
	"objstore/internal/oerr"
)

// stopReason is what calls are told once a drive is being closed.
type stopReason struct {
	kind oerr.Kind
	text string
}

// stop refuses new work and closes the drive in the background. The first reason stays.
func (d *drive) stop(kind oerr.Kind, text string) {
	if !d.reason.CompareAndSwap(nil, &stopReason{kind, text}) {
		return
	}
	close(d.closing)
	go func() {
		d.closeErr = d.shutdown()
		close(d.closed)
	}()
}

// stopped returns the error for calls on a drive that is being closed, or nil.
func (d *drive) stopped(op string) error {
	if r := d.reason.Load(); r != nil {
		return oerr.E(op, r.kind, errors.New(r.text))
	}
	return nil
}

// wait returns when a stopped drive is closed, or abandons it after CloseWithin.
func (d *drive) wait() error {
	timer := time.NewTimer(d.limits.CloseWithin)
	defer timer.Stop()
	select {
	case <-d.closed:
		return d.closeErr
	case <-timer.C:
	}
	err := fmt.Errorf("closing timed out after %s waiting for drive %d at %s (%d writers or deletes, %d calls and %d device operations are in flight)",
		d.limits.CloseWithin, d.cfg.ID, d.cfg.Path, d.claims.len(), d.calls.Load(), d.jobs.Load())
	d.fenceQuietly(err)
	d.abandon()
	return err
}

// abandon releases the callers that wait for a stopped drive, and revokes its access to its path. Another drive may be
// mounted there by the time the device answers.
func (d *drive) abandon() { d.abandonOnce.Do(func() { close(d.abandoned) }) }

// shutdown ends the writers, then the goroutines that serve them, and closes the files. It blocks while the device hangs.
func (d *drive) shutdown() error {
	d.endClaims()
	waitZero(&d.calls, nil)
	d.endClaims() // of calls that were in flight
	d.commit.stop()
	d.filer.stop()
	close(d.rec.quit)
	d.wg.Wait()
	waitZero(&d.jobs, nil)
	return d.release()
}

// endClaims cancels every writer and waits until no claim is held.
func (d *drive) endClaims() {
	cause := d.stopped("store.writer")
	for gone := d.claims.cancelAll(cause); gone != nil; gone = d.claims.cancelAll(cause) {
		<-gone
	}
}

// release closes what is open. Nothing is in flight any more.
func (d *drive) release() error {
	var errs []error
	d.fds.closeAll()
	if d.log.active != nil {
		errs = append(errs, d.log.active.Close())
	}
	if d.index != nil {
		if d.vanished(d.root) != nil {
			d.abandon()
		} else if d.started && d.fenceCause() == nil {
			errs = append(errs, d.index.setClean())
		}
		errs = append(errs, d.index.close())
	}
	d.headers.release()
	d.bounce.Close()
	d.copies.Close()
	return errors.Join(errs...)
}

// waitZero polls until n is zero. It returns false if timeout fires first.
func waitZero(n *atomic.Int64, timeout <-chan time.Time) bool {
	const first = 50 * time.Microsecond
	for wait := first; n.Load() != 0; wait = backoff.Next(wait, first, 10*time.Millisecond) {
		select {
		case <-time.After(wait):
		case <-timeout:
			return false
		}
	}
	return true
}
