package top

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"time"
)

const (
	// BusyWindow is how long load is remembered: "who is it?" is a question about the present.
	BusyWindow = time.Minute
	// SlowWindow is how long slow requests are remembered. People ask about them afterwards.
	SlowWindow = 15 * time.Minute

	// step is the unit in which both are forgotten, so a window is up to that much longer.
	step = 10 * time.Second
	// maxShards keeps each lock about 1 % busy at a million requests per second.
	maxShards = 16
)

// List names a list of a Report. The values are part of the internode format.
type List int

// Anybody can send anonymous requests from many addresses, so those have a list of their own.
const (
	Users List = iota
	Buckets
	Clients
	AnonymousClients
	NumLists
)

// Names says whom a load is charged to in each list. An empty name leaves that list alone.
type Names [NumLists]string

// Report is what a Recorder remembers.
type Report struct {
	Period  time.Duration // that Lists covers
	Lists   [NumLists]Counts
	Slowest []Slow // at most MaxSlow
}

// Recorder collects the lists of one node.
//
// The busiest user is by definition in most requests, so a lock for each name would be as contended
// as a single one. Instead, each request goes to a random shard, which has lists of its own.
// The methods that read, and Advance, move what the shards hold into the current step.
type Recorder struct {
	shards []shard
	mu     struct {
		sync.Mutex
		steps  []*period // oldest first; the last one is open
		totals totals
	}
}

type shard struct {
	mu struct {
		sync.Mutex
		lists
		all Usage // This is the sum of all charges, with or without a bucket.
	}
	_ [64]byte // keeps the next shard's lock out of these cache lines
}

type lists struct {
	busiest [NumLists]summary
	slowest Slowest
}

// period is one step.
type period struct {
	start, end time.Time
	lists
}

// NewRecorder returns an empty recorder. Its owner must call Advance every few seconds.
// label returns a bucket's key in BucketTotals, or "" if there is no such bucket. It must not block.
func NewRecorder(label func(bucket string) string) *Recorder {
	r := &Recorder{shards: make([]shard, min(runtime.GOMAXPROCS(0), maxShards))}
	r.mu.steps = []*period{{start: time.Now()}}
	r.mu.totals = totals{label: label, active: map[string]*total{}, leaving: map[string]Usage{}}
	return r
}

// Charge adds load to the names.
func (r *Recorder) Charge(names *Names, u Usage) {
	s := &r.shards[rand.IntN(len(r.shards))]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.all.Add(u)
	for list, name := range names {
		if name != "" {
			s.mu.busiest[list].add(name, u)
		}
	}
}

// AddSlow offers a request to the list of the slowest.
func (r *Recorder) AddSlow(request *Slow) {
	s := &r.shards[rand.IntN(len(r.shards))]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.slowest.Add(request)
}

// Advance ends the current step if its time is up, and forgets what has left the windows.
func (r *Recorder) Advance() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advanceLocked(time.Now())
}

func (r *Recorder) advanceLocked(now time.Time) {
	// Steps follow the wall clock, so that nodes whose clocks agree cover the same period.
	open := r.mu.steps[len(r.mu.steps)-1]
	if now.Truncate(step).Equal(open.start.Truncate(step)) {
		return
	}
	r.collectLocked(now)
	r.mu.steps = append(r.mu.steps, &period{start: now, end: now})
	for now.Sub(r.mu.steps[0].end) >= SlowWindow {
		r.mu.steps[0] = nil
		r.mu.steps = r.mu.steps[1:]
	}
	for _, p := range r.mu.steps {
		if now.Sub(p.end) >= BusyWindow {
			p.busiest = [NumLists]summary{}
		}
	}
}

// collectLocked empties the shards into the open step and the totals. Requests wait only for the swap.
func (r *Recorder) collectLocked(now time.Time) {
	open := r.mu.steps[len(r.mu.steps)-1]
	open.end = now
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		taken, all := s.mu.lists, s.mu.all
		s.mu.lists, s.mu.all = lists{}, Usage{}
		s.mu.Unlock()
		open.merge(&taken)
		r.mu.totals.add(&taken.busiest[Buckets], all, now)
	}
	r.mu.totals.advance(now)
}

// BucketTotals returns counters for Prometheus, by label: those of at most MaxLabels buckets, and OtherLabel.
func (r *Recorder) BucketTotals() map[string]Usage {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.collectLocked(now)
	return r.mu.totals.read(now)
}

func (l *lists) merge(other *lists) {
	for list := range l.busiest {
		l.busiest[list].merge(&other.busiest[list])
	}
	l.slowest.merge(&other.slowest)
}

// Report returns the lists, up to this moment.
func (r *Recorder) Report() *Report {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.advanceLocked(now)
	r.collectLocked(now)

	var sum lists
	report := new(Report)
	for _, p := range r.mu.steps {
		if now.Sub(p.end) >= BusyWindow {
			sum.slowest.merge(&p.slowest)
			continue
		}
		sum.merge(&p.lists)
		report.Period = max(report.Period, now.Sub(p.start))
	}
	for list := range sum.busiest {
		report.Lists[list] = sum.busiest[list].counts()
	}
	report.Slowest = sum.slowest.All()
	return report
}
