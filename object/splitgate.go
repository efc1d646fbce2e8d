package object

import (
	"context"
	"time"
)

// Shares of the memory for puts, and of that for reads. All are starting values.
const (
	smallShare = 8       // one part in so many is kept for small bodies and windows
	smallSlab  = 1 << 20 // bytes of buffer; what needs at most this is small
	slowShare  = 2       // clients that are slow may have one part in so many of the rest
	scarce     = 4       // the last part in so many of the rest is handed out sparingly
)

// splitGate admits puts, or the windows of reads. What is held at the admission, one slab or window, is enough to end it:
// nothing that holds memory ever waits for more. Small ones have a share that no large one takes from, so that they never
// queue behind those; slow clients have a limit, so that they leave memory to the others.
type splitGate struct {
	bulk  *gate // everything
	small *gate // the small ones besides
	slow  *gate // of bulk: what slow clients may hold. Entered before bulk and holding nothing else
}

func newSplitGate(size int64) *splitGate {
	small := size / smallShare
	return &splitGate{
		bulk:  newSharedGate(size-small, buffersHeldPerFree),
		small: newSharedGate(small, buffersHeldPerFree),
		slow:  newSharedGate((size-small)/slowShare, buffersHeldPerFree),
	}
}

func (p *splitGate) isSmall(weight int64) bool { return weight <= smallSlab && weight <= p.small.size }

// try admits weight bytes of a client that is not slow if they are free and nobody waits; nil otherwise.
func (p *splitGate) try(caller string, weight int64) *lease {
	if p.isSmall(weight) {
		if l := p.small.try(caller, weight); l != nil {
			return l
		}
	}
	return p.bulk.try(caller, weight)
}

// enter waits for weight bytes at most timeout: Busy then.
func (p *splitGate) enter(ctx context.Context, weight int64, slow bool, timeout time.Duration) (*lease, error) {
	switch {
	case slow:
		ctx, cancel := context.WithTimeout(ctx, 2*timeout)
		defer cancel()
		under, err := p.slow.enter(ctx, weight, timeout)
		if err != nil {
			return nil, err
		}
		l, err := p.bulk.enter(ctx, weight, timeout)
		if err != nil {
			under.release()
			return nil, err
		}
		l.under = under
		return l, nil
	case !p.isSmall(weight):
		return p.bulk.enter(ctx, weight, timeout)
	}
	if l := p.try(callerOf(ctx), weight); l != nil {
		return l, nil
	}
	return p.small.enter(ctx, weight, timeout)
}

// scarce reports whether memory runs short.
func (p *splitGate) scarce() bool { return p.bulk.busy() > p.bulk.size-p.bulk.size/scarce }

// wanted reports whether somebody waits for memory of either share.
func (p *splitGate) wanted() bool { return p.bulk.waiting.Load() > 0 || p.small.waiting.Load() > 0 }

// wantedFrom is gate.wantedFrom for either share.
func (p *splitGate) wantedFrom(caller string) bool {
	return p.bulk.wantedFrom(caller) || p.small.wantedFrom(caller)
}

// wanted reports whether l must give way to a waiter.
func (l *lease) wanted() bool { return l.gate.wantedFrom(l.caller) }

// slowDown counts l against the share of slow clients from now on, and no longer against that of small bodies; false when
// there is no room for it. It must not run beside another call for l, nor beside the release of the caller's reference.
func (p *splitGate) slowDown(l *lease) bool {
	if l.under != nil {
		return true
	}
	under := p.slow.try(l.caller, min(l.weight, p.slow.size))
	if under == nil {
		return false
	}
	if !p.moveToBulk(l, p.bulk.acquire) {
		under.release()
		return false
	}
	l.under = under
	return true
}

// moveToBulk takes l out of the share of small bodies, if acquire finds room for it in bulk.
func (p *splitGate) moveToBulk(l *lease, acquire func(caller string, weight int64) bool) bool {
	if l.gate == p.small {
		if !acquire(l.caller, l.weight) {
			return false
		}
		p.small.put(l.caller, l.weight, false)
		l.gate = p.bulk
	}
	return true
}
