package object

import (
	"context"
	"io"
	"time"
)

// How bodies show that they come, when there is no memory for their slab. Starting values.
const (
	trialBytes = 256 << 10 // of the body: more than a client that has stopped leaves in the buffers of a connection nobody reads
	trialShare = 8         // one part in so many of the memory for puts is for this
)

// divide makes the gates of the memory for puts.
func divide(size int64) (trial *gate, put *splitGate) {
	return newSharedGate(size/trialShare, buffersHeldPerFree), newSplitGate(size - size/trialShare)
}

// admitPut admits one slab of weight bytes for the body that comes through in. Where there is no memory at once, a large body
// has to show first that it comes, in little memory of its own kind. Nobody can tell a client that has stopped from one that
// is kept waiting, other than by reading on; so a crowd of stalled ones is found out by the dozen, and never stands in front
// of bodies that come.
func (e *Engine) admitPut(ctx context.Context, weight int64, in *intake) (*lease, error) {
	put, timeout := e.admit.put, in.admitTimeout
	if !in.slow && !in.lazy && !in.pulled && !put.isSmall(weight) {
		if l := put.bulk.try(callerOf(ctx), weight); l != nil {
			return l, nil
		}
		began := time.Now()
		if err := in.prove(ctx); err != nil {
			return nil, err
		}
		timeout = max(timeout-time.Since(began), timeout/2)
	}
	return put.enter(ctx, weight, in.slow, timeout)
}

// prove reads the first trialBytes of the body. It is given up when it comes slowly and others wait to show theirs.
func (in *intake) prove(ctx context.Context) error {
	l, err := in.e.take(ctx, in.e.admit.trial, trialBytes)
	if err != nil {
		return err
	}
	in.trial, in.lease, in.began = l, l, time.Now()
	n := copy(l.buf.B, in.rest)
	in.rest = l.buf.B[:n]
	if in.err == nil {
		n += in.fill(l.buf.B[n:min(trialBytes, int64(n)+in.left)])
		in.rest = l.buf.B[:n]
	}
	in.lease, in.began = nil, time.Time{}
	if in.err != io.EOF { // a body that ends too early is for who counts its bytes
		return in.err
	}
	return nil
}

// proved gives the memory of the trial back. What was read into it has been taken, or is not wanted.
func (in *intake) proved() {
	if in.trial != nil {
		in.trial.release()
		in.trial = nil
	}
}
