package fabric

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// MinInterval is the shortest time between two samples of watch: adapters cache counters for some milliseconds.
	MinInterval = time.Second
	warnPaused  = 0.01 // of the time, received: worth a look
	failPaused  = 0.05 // of the time, received: senders stand still
)

// watchChecks are what watch says about growth between two samples.
func watchChecks() []Check {
	return []Check{
		{ID: "watch.loss", Layer: L3, Reads: "growth of hw_counters", Rule: "PASS without growth; FAIL with growth; WARN when only ambiguous counters grow; UNKNOWN when none can be read",
			Why: "RoCE packets are being lost: the fabric is not lossless now", WhyWarn: ambiguousGrowth, Fix: "find the lossy hop from the discard counters of each switch port on the path"},
		{ID: "watch.discards", Layer: L3, Reads: "growth of ethtool counters", Rule: "PASS without growth; FAIL on the lossless priority; WARN for counters of the whole port",
			Why: "this host is running out of buffers and dropping frames", WhyWarn: ambiguousGrowth, Fix: "check PFC of the switch port, its headroom, and the cable length set here"},
		{ID: "watch.paused", Layer: L3, Reads: "growth of pause time or frames received", Rule: "PASS below 1 % of the time; WARN from 1 %; FAIL from 5 %; UNKNOWN when not measured",
			Why: "the switch is pausing this host because a receiver cannot keep up", Fix: "look for the host that sends pauses (watch.pausing) and for congestion on the switch; check that ECN is on"},
		{ID: "watch.pausing", Layer: L3, Reads: "growth of pause frames sent", Rule: "PASS without growth; WARN otherwise",
			Why: "this host is pausing the switch, which blocks its senders", Fix: "check PCIe, huge pages, IOMMU and NUMA of this host"},
		{ID: "watch.storm", Layer: L3, Reads: "growth of storm counters", Rule: "PASS without growth; WARN for a warning; FAIL when the adapter gave up pausing",
			Why: "the adapter paused for so long that storm protection intervened, and it now drops packets", WhyWarn: "the adapter paused the switch for a long time", Fix: "find what stalls this host"},
		{ID: "watch.link", Layer: L3, Reads: "port state, growth of link counters", Rule: "PASS while the link is up and clean; FAIL otherwise",
			Why: "the link is down or corrupts frames", Fix: "clean or replace cable and optics"},
		{ID: "watch.drift", Layer: L3, Reads: "the configuration, compared with that at the start of watch", Rule: "PASS while it is the same; WARN otherwise",
			Why: "the configuration changed after it was checked", Fix: "pfc-check host; if the change was intended, restart watch"},
	}
}

// PortSample is one port of this host at one time.
type PortSample struct {
	Port     string `json:"port"` // device/number
	Driver   string `json:"driver"`
	Priority int    `json:"priority"` // the lossless one, or the usual where there is none
	LineMbps int64  `json:"line_mbps"`
	Sample   Sample `json:"sample"`
	Lifespan int64  `json:"lifespan_ms"` // for which the adapter caches counters; 0 is unknown
	IB       bool   `json:"infiniband"`
	Used     bool   `json:"used,omitempty"` // by a running node

	Interfaces []string `json:"interfaces"` // of Sample.Eth, in order
}

// Watched is one sample of a host: its counters, and the configuration that they were counted under.
type Watched struct {
	Taken time.Time
	Ports []PortSample
	Facts map[string]string
	Gone  []string // of the ports that the operator names, those that are not there
}

// Sample reads both, of every port or of those that the operator names, on the lossless priority that follows from the host's
// settings or that the operator names.
func (s System) Sample(ctx context.Context, opt Options) Watched {
	s.LLDP = nil
	h := s.readDevices(ctx, sampleGIDs)
	w := Watched{Taken: h.Taken, Ports: s.samples(h, opt), Facts: h.Facts()}
	if len(opt.Devices) > 0 {
		w.Gone = h.missing(opt)
	}
	return w
}

// Samples reads the counters of every port.
func (s System) Samples(ctx context.Context) []PortSample {
	return s.Sample(ctx, DefaultOptions()).Ports
}

func (s System) samples(h *Host, opt Options) []PortSample {
	var out []PortSample
	for d, p := range h.ports() {
		if len(opt.Devices) > 0 && !d.is(p, opt.Devices...) {
			continue
		}
		ps := portSample(h, d, p, s.Now(), opt)
		if s.Fallbacks != nil {
			ps.Sample.Fallbacks = s.Fallbacks()
		}
		out = append(out, ps)
	}
	return out
}

func portSample(h *Host, d *Device, p *Port, now time.Time, opt Options) PortSample {
	ps := PortSample{Port: portName(d, p), Driver: d.Driver.Value, Priority: rocePriority,
		Lifespan: p.Lifespan.Value, IB: p.IsInfiniBand(), Used: h.Node != nil && d.is(p, h.Node.Rails...),
		Sample: Sample{Taken: now, Active: p.active(), HW: p.Counters}}
	if c, err := h.class(opt, h.inUse(opt, d, p)); err == nil {
		ps.Priority = c.Priority
	}
	if opt.Priority > 0 {
		ps.Priority = opt.Priority
	}
	names := profileOf(d.Driver.Value).counts()
	for _, n := range p.Netdev {
		ps.LineMbps = max(ps.LineMbps, n.lineMbps())
		for _, phys := range n.Physical() {
			if slices.Contains(ps.Interfaces, phys.Name) {
				continue // a VLAN and the interface below it have the same counters
			}
			ps.Sample.Eth, ps.Interfaces = append(ps.Sample.Eth, only(phys.Stats, names)), append(ps.Interfaces, phys.Name)
		}
	}
	return ps
}

// Watch judges the growth of one port's counters between two samples of this host.
func Watch(host string, before, after PortSample) []Result {
	e := End{Host: host, Device: after.Port, Driver: after.Driver, Priority: after.Priority, Before: before.Sample, After: after.Sample,
		profile: profileOf(after.Driver)}
	w := &watcher{end: &e, checks: byID(watchChecks()), seconds: after.Sample.Taken.Sub(before.Sample.Taken).Seconds()}
	w.link()
	w.growth("watch.loss", e.hw(e.profile.allLoss()), failIfGrown(e.hw(e.profile.provenLoss())), true)
	if after.IB {
		return w.out // pauses are Ethernet's
	}
	w.growth("watch.discards", e.eth(e.profile.discards()), failIfGrown(e.eth(e.profile.EthLoss)), len(e.profile.discards()) > 0)
	w.growth("watch.pausing", e.eth(e.profile.PauseTX), Warn, false)
	w.growth("watch.storm", e.eth(slices.Concat(e.profile.StormWarn, e.profile.StormError)), failIfGrown(e.eth(e.profile.StormError)), false)
	w.paused()
	return w.out
}

// failIfGrown returns Fail if a counter that proves loss has grown, and Warn otherwise.
func failIfGrown(proof taken) Verdict {
	if proof.sum() > 0 {
		return Fail
	}
	return Warn
}

type watcher struct {
	end     *End
	checks  map[string]Check
	seconds float64
	out     []Result
}

func (w *watcher) say(id string, v Verdict, read, want string) {
	c := w.checks[id]
	r := Result{Check: id, Layer: c.Layer, Host: w.end.Host, Subject: w.end.Device, Verdict: v, Read: read, Expected: want}
	r.mean(c)
	w.out = append(w.out, r)
}

func (w *watcher) growth(id string, t taken, bad Verdict, must bool) {
	const want = "no growth"
	switch {
	case t.sum() > 0:
		w.say(id, bad, t.nonzero(), want)
	case len(t.found) > 0:
		w.say(id, Pass, fmt.Sprintf("%d counters did not grow", len(t.found)), "")
	case must:
		w.say(id, Unknown, "not measured", want)
	}
}

func (w *watcher) link() {
	link, flap := w.end.eth(w.end.profile.Link), w.end.hw(w.end.profile.LinkHW)
	switch {
	case !w.end.After.Active:
		w.say("watch.link", Fail, "the port is not active", "an active port")
	case plus(link.sum(), flap.sum()) > 0:
		w.say("watch.link", Fail, link.and(flap), "no growth")
	default:
		w.say("watch.link", Pass, "up", "")
	}
}

// paused judges the share of the time that this port was paused by the switch, where the driver counts time.
func (w *watcher) paused() {
	const want = "paused less than 1 % of the time"
	us, frames := w.end.eth(w.end.profile.PauseUS), w.end.eth(w.end.profile.PauseRX)
	switch {
	case len(us.found) > 0 && w.seconds > 0:
		share := float64(us.sum()) / 1e6 / w.seconds
		read := fmt.Sprintf("paused %.1f %% of the time", 100*share)
		switch {
		case share >= failPaused:
			w.say("watch.paused", Fail, read, want)
		case share >= warnPaused:
			w.say("watch.paused", Warn, read, want)
		default:
			w.say("watch.paused", Pass, read, "")
		}
	case frames.sum() > 0:
		w.say("watch.paused", Warn, frames.nonzero()+"; how long is not measured", want)
	case len(frames.found) > 0:
		w.say("watch.paused", Pass, "no pause frames", "")
	default:
		w.say("watch.paused", Unknown, "not measured", want)
	}
}

// WatchReport judges all ports of a sample against the sample before, and the configuration against the first sample's. A
// port that is gone is a link that is down.
func WatchReport(host string, first, before, after Watched, opt Options) *Report {
	now := map[string]PortSample{}
	for _, p := range after.Ports {
		now[p.Port] = p
	}
	results := []Result{driftResult(host, first.Facts, after.Facts)}
	switch {
	case len(after.Gone) > 0:
		results = append(results, noDevice(host, "no such port", strings.Join(after.Gone, ", ")+", as named"))
	case len(before.Ports) == 0:
		results = append(results, noDevice(host, "no RDMA device", wantDevice))
	}
	known := slices.Clone(before.Ports)
	for _, p := range first.Ports { // that it is gone is not over with the next sample
		if !slices.ContainsFunc(known, func(k PortSample) bool { return k.Port == p.Port }) {
			known = append(known, p)
		}
	}
	others := len(opt.Devices) == 0 && (before.anyActive() || after.anyActive())
	for _, b := range known {
		a, there := now[b.Port]
		if others && !b.Sample.Active && !a.Sample.Active {
			continue // a spare port
		}
		if !there {
			a = b
			a.Sample = Sample{Taken: b.Sample.Taken}
		}
		results = append(results, Watch(host, b, a)...)
	}
	r := newReport("watch", after.Taken, nil, results, opt)
	r.Hosts = []string{printable(host, maxName)}
	return r
}

func (w Watched) anyActive() bool {
	return slices.ContainsFunc(w.Ports, func(p PortSample) bool { return p.Sample.Active })
}

func noDevice(host, read, want string) Result {
	r := Result{Check: checkOfDevices, Layer: L0, Host: host, Verdict: Fail, Read: read, Expected: want}
	r.mean(byID(deviceChecks())[r.Check])
	return r
}

func driftResult(host string, was, now map[string]string) Result {
	named := map[string]string{}
	for k, v := range was {
		named[host+" "+k] = v
	}
	r := Result{Check: "watch.drift", Layer: L3, Host: host, Verdict: Pass, Read: fmt.Sprintf("%d settings are unchanged", len(now))}
	if changes := drift(named, host, now); len(changes) > 0 {
		r.Verdict, r.Read, r.Expected = Warn, strings.Join(changes, "; "), "the configuration at the start"
	}
	r.mean(byID(watchChecks())[r.Check])
	return r
}
