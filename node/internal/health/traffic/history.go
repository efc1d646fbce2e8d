package traffic

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"objstore/internal/edge/meter"
	"objstore/internal/ident"
)

const (
	step       = 2 * time.Second
	maxSamples = 150 // five minutes
	rateSteps  = 5   // the period of a flow's rate
)

// report is what one node says of its traffic. It holds no clock time.
type report struct {
	age        time.Duration // since the newest sample ended; less than step
	samples    []sample      // oldest first
	rdma, http flow          // S3 clients
	peers      []peerFlows   // by node
	events     []eventCount  // by kind and reason
}

// sample is the traffic of one step.
type sample struct {
	counts        meter.Counts
	reads, writes []bucket
}

// bucket is a bucket of a meter.Histogram that is not empty.
type bucket struct {
	index uint8
	count uint64
}

type flow struct{ total, perSecond uint64 }

type peerFlows struct {
	node      ident.Node
	rdma, tcp flow
}

type eventCount struct {
	meter.Event
	total, recent uint64
}

// history holds a node's totals at the ends of the last steps.
type history struct {
	read func() meter.Reading // must not block

	// Step n ends at origin + n × step on the monotonic clock. The origin is a multiple of step on the wall clock, so nodes whose
	// clocks agree sample at the same instants. Nothing depends on that.
	origin time.Time

	mu struct {
		sync.Mutex
		newest   int64           // the last step that has ended
		readings []meter.Reading // at most maxSamples + 1, oldest first; only the last rateSteps + 1 have Peers
	}
}

func newHistory(now time.Time, read func() meter.Reading) *history {
	h := &history{read: read, origin: now.Add(-now.Sub(now.Truncate(step)))}
	h.mu.readings = []meter.Reading{{}}
	return h
}

func (h *history) end(n int64) time.Time { return h.origin.Add(time.Duration(n) * step) }

// advance records the steps that have ended, and returns the time until the next one ends.
func (h *history) advance() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.advanceLocked()
	return time.Until(h.end(h.mu.newest + 1))
}

// advanceLocked returns the current totals and the age of the newest step.
func (h *history) advanceLocked() (meter.Reading, time.Duration) {
	elapsed, current := time.Since(h.origin), h.read()
	ended := int64(elapsed/step) - h.mu.newest
	h.mu.newest += ended
	last := h.mu.readings[len(h.mu.readings)-1]
	// More than one step has ended if the process was paused. Each gets an equal share of the counts, which avoids a false spike.
	for left := min(ended-1, maxSamples); left > 0; left-- {
		between := last
		for i, c := range current.Counts {
			between.Counts[i] = c - (c-last.Counts[i])/uint64(ended)*uint64(left)
		}
		h.pushLocked(between)
	}
	if ended > 0 {
		h.pushLocked(current)
	}
	return current, elapsed % step
}

func (h *history) pushLocked(r meter.Reading) {
	if len(h.mu.readings) > maxSamples {
		h.mu.readings = slices.Delete(h.mu.readings, 0, 1)
	}
	h.mu.readings = append(h.mu.readings, r)
	if i := len(h.mu.readings) - rateSteps - 2; i >= 0 {
		h.mu.readings[i].Peers = nil
	}
}

// report returns the samples up to the last step that has ended, and the totals as they are now.
func (h *history) report() *report {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, age := h.advanceLocked()
	readings := h.mu.readings
	r := &report{age: age}
	for i := 1; i < len(readings); i++ {
		r.samples = append(r.samples, difference(&readings[i-1], &readings[i]))
	}

	// A rate starts at the reading that is closest to rateSteps ago.
	back := rateSteps - int(age.Round(step)/step)
	then, period := &readings[max(len(readings)-1-back, 0)], age+time.Duration(back)*step
	flowOf := func(from, to uint64) flow { return flow{to, uint64(math.Ceil(float64(to-from) / period.Seconds()))} }
	clients := func(in, out meter.Counter) flow {
		return flowOf(then.Counts[in]+then.Counts[out], now.Counts[in]+now.Counts[out])
	}
	r.rdma, r.http = clients(meter.RDMAReceived, meter.RDMASent), clients(meter.HTTPReceived, meter.HTTPSent)
	for _, node := range slices.Sorted(maps.Keys(now.Peers)) {
		from, to := then.Peers[node], now.Peers[node]
		r.peers = append(r.peers, peerFlows{node, flowOf(from.RDMA, to.RDMA), flowOf(from.TCP, to.TCP)})
	}
	for e, total := range now.Events {
		r.events = append(r.events, eventCount{e, total, total - readings[0].Events[e]})
	}
	slices.SortFunc(r.events, func(a, b eventCount) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Reason, b.Reason)) })
	return r
}

func difference(from, to *meter.Reading) sample {
	s := sample{reads: grownBuckets(&from.Reads, &to.Reads), writes: grownBuckets(&from.Writes, &to.Writes)}
	for i := range s.counts {
		s.counts[i] = to.Counts[i] - from.Counts[i]
	}
	return s
}

func grownBuckets(from, to *meter.Histogram) (list []bucket) {
	for i := range to {
		if n := to[i] - from[i]; n > 0 {
			list = append(list, bucket{uint8(i), n})
		}
	}
	return list
}
