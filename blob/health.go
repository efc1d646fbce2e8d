package blob

import (
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	suspectFor = 2 * time.Second  // after a failure, a drive is not asked first for this long
	fullFor    = 10 * time.Second // a full drive gets no new blobs for this long
	slowAfter  = 3                // reads in a row that lose against their hedges; one may be chance
	minSamples = 8                // latencies that must be known before they are believed

	// HoldMin and HoldMax bound how long background work leaves a failing drive alone.
	HoldMin, HoldMax = 2 * time.Second, time.Minute
)

// Class tells apart requests whose durations cannot be compared.
type Class uint8

// The classes of requests.
const (
	ClassShard Class = iota // create, append and commit of a shard that is one slab
	ClassTail               // from the end of a stream to its acknowledgement
	ClassRead               // one read
	classes
)

// Health is what this process has seen of one drive.
//
// A drive that hangs costs each request a deadline, unless requests learn from each other. Health
// is therefore only a hint: it decides which drive is asked first and for how long it is awaited,
// but never whether a shard exists. Background work uses what client requests have found out. It
// records only holds and lag, which client requests ignore.
type Health struct {
	mu struct {
		sync.Mutex
		latency [classes]percentile
		late    int       // shards that are still being written after their blob's commit
		slow    int       // reads in a row that lost against their hedges
		suspect time.Time // until when
		full    time.Time // until when
		served  time.Time // of the last good read
		newest  time.Time // the latest start of a good read
		holds   [works]hold
		lag     lagSample
	}
}

// HealthTable is a node's one table of drive health. Its zero value is ready for use.
type HealthTable struct {
	// Slow is a hint that the drive or its node is set aside. It may be nil.
	Slow func(ident.Node, ident.Drive) bool

	records sync.Map // ident.Drive → *Health; bounded by the drives that group 0 ever named
}

// Health returns the record of a drive.
func (t *HealthTable) Health(id ident.Drive) *Health {
	h, ok := t.records.Load(id)
	if !ok {
		h, _ = t.records.LoadOrStore(id, new(Health))
	}
	return h.(*Health)
}

// RecordLatency records a request that succeeded after the time d.
func (h *Health) RecordLatency(class Class, d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.latency[class].add(d)
	h.mu.slow, h.mu.suspect = 0, time.Time{}
}

// RecordSuccess records a success whose latency is not typical.
func (h *Health) RecordSuccess() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.slow = 0
}

// RecordRead records that the drive has answered a read, however late.
func (h *Health) RecordRead(began, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.served = now
	if began.After(h.mu.newest) {
		h.mu.newest = began
	}
}

// ServedAfter reports whether the drive has answered a read that began after t.
func (h *Health) ServedAfter(t time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.newest.After(t)
}

// Silence returns how long the drive has answered no read at all, but at most limit.
func (h *Health) Silence(now time.Time, limit time.Duration) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return min(now.Sub(h.mu.served), limit)
}

// RecordFailure records the error of a request.
func (h *Health) RecordFailure(err error, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if oerr.Is(err, oerr.DriveFull) {
		h.mu.full = now.Add(fullFor)
	} else if IsDriveFault(err) {
		h.mu.suspect = now.Add(suspectFor)
	}
}

// RecordLostHedge records a read that lost against its hedge.
func (h *Health) RecordLostHedge(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.slow++
	if h.mu.slow >= slowAfter {
		h.mu.suspect = now.Add(suspectFor)
	}
}

// AddLateWrites changes the count of shards that are still being written after their blob's commit.
func (h *Health) AddLateWrites(delta int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.late += delta
}

// Slow reports whether the drive keeps losing against hedges.
func (h *Health) Slow() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.slow >= slowAfter
}

// Suspect reports whether the drive failed or was slow lately.
func (h *Health) Suspect(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return now.Before(h.mu.suspect) || h.mu.late > 0
}

// Full reports whether the drive refused a shard for lack of space shortly before now, or since.
func (h *Health) Full(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return now.Before(h.mu.full)
}

// Timeout is how long to wait for one request: four times the 99th percentile within [lo, hi],
// or cold while too little is known. A drive that already keeps others waiting gets lo.
func (h *Health) Timeout(class Class, lo, hi, cold time.Duration) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch l := &h.mu.latency[class]; {
	case h.mu.late > 0:
		return lo
	case l.n < minSamples:
		return max(lo, cold)
	default:
		return max(lo, min(hi, 4*l.p99))
	}
}

// Work is a kind of background work. A drive may fail at one and not at another, as when it is full.
type Work uint8

// The kinds of background work.
const (
	Reads Work = iota
	Writes
	Deletes
	works
)

// hold keeps one kind of work away from a failing drive. A stuck drive then costs one wave of
// deadlines and an occasional probe, instead of every worker. It is zero for a drive that works.
type hold struct {
	until  time.Time
	raised time.Time // when delay was last doubled
	delay  time.Duration
}

// Admit reports whether the drive may be asked now. If it is failing, one caller in each delay may.
func (h *Health) Admit(work Work) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x, now := &h.mu.holds[work], time.Now()
	if x.delay > 0 && now.Before(x.until) {
		return false
	}
	x.until = now.Add(x.delay)
	return true
}

// Held reports whether Admit would refuse.
func (h *Health) Held(work Work, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := &h.mu.holds[work]
	return x.delay > 0 && now.Before(x.until)
}

// Healthy reports whether the drive answered when it was last asked.
func (h *Health) Healthy(work Work) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.holds[work].delay == 0
}

// RecordResult records the outcome of background work. Calls that failed together lengthen the
// hold once.
func (h *Health) RecordResult(work Work, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	x, now := &h.mu.holds[work], time.Now()
	if !IsDriveFault(err) {
		*x = hold{}
	} else if now.Sub(x.raised) >= x.delay {
		x.delay, x.raised = retry.Next(x.delay, HoldMin, HoldMax), now
	}
	x.until = now.Add(x.delay)
}

// IsDriveFault reports whether an error is about the drive or its node, rather than about one shard.
func IsDriveFault(err error) bool {
	return oerr.Is(err, oerr.Unavailable) || oerr.Is(err, oerr.DeadlineExceeded) ||
		oerr.Is(err, oerr.DriveFenced) || oerr.Is(err, oerr.DriveFull)
}

// EndHolds lets background work ask every drive again.
func (t *HealthTable) EndHolds() {
	for _, h := range t.records.Range {
		for work := range works {
			h.(*Health).RecordResult(work, nil)
		}
	}
}

// percentile estimates the recent 99th percentile as the second largest of the last 64 samples.
type percentile struct {
	ring [64]time.Duration
	n    int // samples ever
	p99  time.Duration
}

func (l *percentile) add(d time.Duration) {
	l.ring[l.n%len(l.ring)] = d
	l.n++
	if l.n%minSamples != 0 {
		return
	}
	var first, second time.Duration
	for _, v := range l.ring {
		first, second = max(first, v), max(second, min(first, v))
	}
	l.p99 = second
}

// AnyFull reports whether any drive was Full at the given time.
func (t *HealthTable) AnyFull(at time.Time) bool {
	for _, h := range t.records.Range {
		if h.(*Health).Full(at) {
			return true
		}
	}
	return false
}
