package traffic

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/edge/meter"
)

// pass lets the fake clock run, until every goroutine has done what is due.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func requestsOf(r *report) (list []uint64) {
	for _, s := range r.samples {
		list = append(list, s.counts[meter.Requests])
	}
	return list
}

func TestHistoryKeepsFiveMinutesAndRatesCoverTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m meter.Meter
		h := newHistory(time.Now(), m.Read)
		const steps = maxSamples + 20
		for n := range steps {
			m.Add(meter.Requests, uint64(n))
			m.Add(meter.HTTPSent, 2000)
			m.Peer(7).Add("rdma", 600)
			m.Event(meter.Decline, "window", 1)
			if n == 0 {
				m.Peer(7).Add("tcp", 1<<30)
				m.Event(meter.Fallback, "stalled", 3)
			}
			pass(h.advance())
			h.advance()
		}
		r := h.report()
		if got := requestsOf(r); len(got) != maxSamples || got[0] != 20 || got[maxSamples-1] != steps-1 {
			t.Errorf("requests per step: %v", got)
		}
		if r.http != (flow{2000 * steps, 1000}) || !slices.Equal(r.peers, []peerFlows{{7, flow{600 * steps, 300}, flow{1 << 30, 0}}}) {
			t.Errorf("HTTP %v, peers %v", r.http, r.peers)
		}
		want := []eventCount{{meter.Event{Kind: meter.Fallback, Reason: "stalled"}, 3, 0}, {meter.Event{Kind: meter.Decline, Reason: "window"}, steps, maxSamples}}
		if !slices.Equal(r.events, want) {
			t.Errorf("events %v, want %v", r.events, want)
		}

		for range 3 { // the rates are the same in the middle of a step
			m.Add(meter.HTTPSent, 500)
			m.Peer(7).Add("rdma", 150)
			pass(step / 4)
			if r := h.report(); r.http.perSecond != 1000 || r.peers[0].rdma.perSecond != 300 {
				t.Errorf("at age %v: HTTP %v, peers %v", r.age, r.http, r.peers)
			}
		}
	})
}

func TestAPauseCausesNoGapAndNoSpike(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m meter.Meter
		h := newHistory(time.Now(), m.Read)
		m.Add(meter.Requests, 42)
		pass(4*step + time.Second)
		if r := h.report(); !slices.Equal(requestsOf(r), []uint64{12, 10, 10, 10}) || r.age != time.Second {
			t.Errorf("requests per step %v, age %v", requestsOf(r), r.age)
		}
		m.Add(meter.Requests, 7*10_000)
		pass(10_000 * step)
		if got := requestsOf(h.report()); !slices.Equal(got, slices.Repeat([]uint64{7}, maxSamples)) {
			t.Errorf("after a long pause: %v", got)
		}
	})
}
