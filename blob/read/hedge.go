package read

import (
	"sync"
	"sync/atomic"
	"time"

	"objstore/blob"
)

const (
	fetchesPerHedge = 40              // fetches that earn one hedge
	hedgeInterval   = 2 * time.Second // time that earns one, for a gateway with few requests
	hedgeBurst      = 6               // hedges that can be saved up
)

// hedgeBudget is a token bucket for hedged reads. The zero value is full.
//
// A hedge helps when one drive is slow. Under overload every read is late, and hedging them all
// adds to the load that made them late. So a hedge needs a token, with three exceptions that keep the
// budget from ever failing a read. The drive has lost against several hedges in a row. It has
// answered a much later read, so this one is stuck, not queued. Or the fetch has so little time
// left (see extend) that it must turn to another shard now.
type hedgeBudget struct {
	fetches atomic.Int64 // since the last take
	mu      struct {
		sync.Mutex
		spent float64   // tokens
		at    time.Time // of the last take
	}
}

// take spends a token if there is one.
func (b *hedgeBudget) take(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	earned := float64(b.fetches.Swap(0)) / fetchesPerHedge
	if now.After(b.mu.at) {
		earned += now.Sub(b.mu.at).Seconds() / hedgeInterval.Seconds()
		b.mu.at = now
	}
	if b.mu.spent = max(0, b.mu.spent-earned); b.mu.spent+1 > hedgeBurst {
		return false
	}
	b.mu.spent++
	return true
}

// hedgeDelay returns how long a read from t may take before it is overdue.
func (f *fetch) hedgeDelay(t *blob.Target) time.Duration {
	return t.Health.Timeout(blob.ClassRead, f.r.HedgeMin, f.r.HedgeMax, f.r.HedgeCold)
}

// nextLate returns how long it is until markLate has to look at an open read.
func (f *fetch) nextLate(now time.Time) time.Duration {
	next := f.r.ReadTimeout
	for i := range f.reads {
		if r := &f.reads[i]; r.state == readOpen && !r.late {
			next = min(next, r.due.Sub(now))
		}
	}
	return max(next, 0)
}

// extend returns the fetch's deadline, which is later than before if it waits for a busy drive.
//
// Under overload a read spends most of its time in a queue, often this gateway's own. Failing it
// would cut off a download whose drives are healthy. So ReadTimeout counts only the time in which
// a drive answers nobody. A hung drive gains nothing, and no fetch gains more than AdmitTimeout.
func (f *fetch) extend(began, deadline time.Time) time.Time {
	if f.overdue == 0 && !f.degraded {
		return deadline
	}
	now := time.Now()
	for i := range f.reads {
		if r := &f.reads[i]; r.state == readOpen {
			if end := now.Add(f.r.ReadTimeout - f.waited(r.at, began, now)); end.After(deadline) {
				deadline = end
			}
		}
	}
	return deadline
}

// waited returns how much of the time since the fetch began counts against a read from t.
func (f *fetch) waited(t *blob.Target, began, now time.Time) time.Duration {
	age := now.Sub(began)
	return max(t.Health.Silence(now, age), age-f.r.AdmitTimeout)
}

// markLate marks the overdue reads that may be hedged, and reports whether there is a new one.
// began is the start of the fetch, whose reads share one deadline.
func (f *fetch) markLate(began, now time.Time) bool {
	half, found := f.r.ReadTimeout/2, false
	for i := range f.reads {
		r := &f.reads[i]
		if r.state != readOpen || r.late || now.Before(r.due) {
			continue
		}
		t := r.at
		f.overdue |= 1 << i
		longest := t.Health.Timeout(blob.ClassRead, min(f.r.HedgeMax, half), half, 0)
		left := longest - f.waited(t, began, now)
		stuck := t.Health.ServedAfter(r.began.Add(longest))
		if left > 0 && !stuck && !t.Health.Slow() && !f.r.hedges.take(now) {
			r.due = now.Add(min(left, f.hedgeDelay(t)))
			continue
		}
		r.late, found = true, true
		f.r.Drives.OnEvent(blob.Event{Kind: blob.EventHedged, Blob: t.Ref.Blob, Index: uint8(i),
			Drive: t.Ref.Drive})
	}
	return found
}

// recordSuccess records a good read for its drive. If the read alone was overdue and got no hedge, its
// latency is left out: it would raise the hedge delay of a slow drive until that is never hedged.
func (f *fetch) recordSuccess(res readResult) {
	r := &f.reads[res.i]
	r.at.Health.RecordRead(r.began, r.began.Add(res.took))
	if f.overdue == 1<<res.i && !r.late {
		r.at.Health.RecordSuccess()
	} else {
		r.at.Health.RecordLatency(blob.ClassRead, res.took)
	}
}

// recordLostHedges records the hedged reads that are still open at the end of the fetch.
func (f *fetch) recordLostHedges() {
	for i := range f.reads {
		if r := &f.reads[i]; r.state == readOpen && r.late {
			r.at.Health.RecordLostHedge(time.Now())
		}
	}
}
