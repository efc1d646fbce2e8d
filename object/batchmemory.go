package object

import (
	"context"
	"sync"
	"time"
)

const (
	minLookupMemory = 56 << 20        // bytes, for all batches; a quarter admits any batch
	maxBatchMemory  = 24 << 20        // bytes, for one
	batchAdmitWait  = 2 * time.Second // an RDMA transfer must start within 5 s
)

type callerKey struct{}

// WithCaller names the user whose share of memory OpenBatch takes. Unnamed callers have one share.
func WithCaller(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, callerKey{}, name)
}

// batchGate admits the heap memory of open batches. Their versions and inline bodies take up to a
// thousand times as much as a GET's, for as long as their clients read.
//
// Invariant: one caller holds at most three quarters of it. A batch waits only before its lookups.
type batchGate struct {
	all *gate
	mu  struct {
		sync.Mutex
		shares map[string]*callerShare // of the callers that hold or await memory
	}
}

type callerShare struct {
	*gate
	batches int // guarded by batchGate.mu
}

func newBatchGate(size int64) *batchGate {
	g := &batchGate{all: newGate(size)}
	g.mu.shares = map[string]*callerShare{}
	return g
}

// batchMemory is what one batch holds, of the whole gate and of its caller's share.
type batchMemory struct {
	gate       *batchGate
	caller     string
	all, share *lease
}

// enter waits for weight bytes, and fails with Busy after batchAdmitWait.
func (g *batchGate) enter(ctx context.Context, weight int64) (_ *batchMemory, err error) {
	m, deadline := &batchMemory{gate: g}, time.Now().Add(batchAdmitWait)
	m.caller, _ = ctx.Value(callerKey{}).(string)
	if m.share, err = g.count(m.caller, 1).enter(ctx, weight, batchAdmitWait); err == nil {
		m.all, err = g.all.enter(ctx, m.share.weight, time.Until(deadline))
	}
	if err != nil {
		m.release()
		return nil, err
	}
	return m, nil
}

// count changes the number of a caller's batches, and returns its share.
func (g *batchGate) count(caller string, delta int) *gate {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.mu.shares[caller]
	if s == nil {
		s = &callerShare{gate: newGate(g.all.size / 4 * 3)}
		g.mu.shares[caller] = s
	}
	if s.batches += delta; s.batches == 0 {
		delete(g.mu.shares, caller)
	}
	return s.gate
}

func (m *batchMemory) resize(weight int64) bool {
	return m.share.resize(weight) && m.all.resize(weight)
}

// wanted reports whether another batch waits for this memory.
func (m *batchMemory) wanted() bool { return m.all.wanted() || m.share.wanted() }

func (m *batchMemory) release() {
	for _, l := range []*lease{m.all, m.share} {
		if l != nil {
			l.release()
		}
	}
	m.gate.count(m.caller, -1)
}
