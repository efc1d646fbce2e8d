package fabric

import (
	"fmt"
	"math"
	"slices"
	"time"

	"objstore/internal/oerr"
)

const (
	minOnPriority = 0.9 // of the bytes sent, that must be seen on the lossless priority
	minGoodput    = 0.9 // of the receiver's line rate
)

const ambiguousGrowth = "these counters also grow without RoCE loss, for example when a client is dead or unreachable, during pauses, or when lossy TCP traffic is dropped"

// activeChecks are layers 6 and 7. They are judged by Phase.Judge, L7 with the same names.
func activeChecks() []Check {
	return []Check{
		{ID: "active.transfer", Layer: L6, Reads: "completions of the test's own queue pairs; in L7, shards", Rule: "PASS when every transfer completes; FAIL otherwise",
			Why: "a transfer failed or timed out: the path is down, or drops more than retransmission can recover",
			Fix: "look at the counters of the same phase, and at the link of both hosts: ip -s link; dmesg"},
		{ID: "active.payload", Layer: L6, Reads: "checksums of received data", Rule: "PASS when all match; FAIL otherwise",
			Why: "received data differs from sent data: memory, PCIe or the adapter corrupts it", Fix: "take the adapter out of service; look at dmesg for MCE and AER, and test memory"},
		{ID: "active.carried", Layer: L7, Reads: "bytes by transport, and shards that RDMA did not carry, by reason", Rule: "PASS when RDMA carried every byte; FAIL when some went by TCP; UNKNOWN for a node with RDMA off",
			Why: "these shards fell back from RDMA to TCP, which is slower but does not affect correctness", Fix: "objstore admin info shows the path and the reason; docs/operations/rdma-troubleshooting.md#shards-fall-back-to-tcp explains the common reasons, and the console's RDMA page the others"},
		{ID: "active.loss", Layer: L6, Reads: "growth of loss counters on every host", Rule: "PASS when none grew; FAIL when one did; WARN when only ambiguous ones did; UNKNOWN when none can be read",
			Why: "packets were lost under this load: the fabric is not lossless", WhyWarn: ambiguousGrowth,
			Fix: "compare PFC of both hosts and of every switch port between them (discards there name the hop), then cable lengths and headroom"},
		{ID: "active.link", Layer: L6, Reads: "growth of link counters, port state before and after", Rule: "PASS when links stayed up; FAIL otherwise",
			Why: "a link went down during the test", Fix: "clean or replace cable and optics; look at the switch port's log"},
		{ID: "active.priority", Layer: L6, Reads: "bytes sent on the lossless priority", Rule: "PASS from 90 % of what was sent; FAIL below; UNKNOWN when not measured",
			Why: "the traffic did not travel on the lossless priority", Fix: "check trust and DSCP map of the sender: mlnx_qos -i DEV, dcb app show dev DEV"},
		{ID: "active.congestion", Layer: L6, Reads: "growth of pause frames from the switch, and of ECN notifications", Rule: "PASS when incast provoked congestion; INCONCLUSIVE when it did not",
			Why: "no congestion was provoked, so nothing shows that the fabric stays lossless under it", Fix: "more senders, more queue pairs or more time: pfc-check cluster --active --duration 60s, with all hosts"},
		{ID: "active.pause", Layer: L6, Reads: "growth of pause frames with one sender", Rule: "PASS without pauses; WARN otherwise",
			Why: "one sender alone made the receiver pause: the host is the bottleneck, not the fabric", Fix: "check PCIe, huge pages, IOMMU and NUMA of the receiver"},
		{ID: "active.goodput", Layer: L6, Reads: "receive throughput", Rule: "PASS at 90 % of the receiver's line rate or more; WARN below; not checked on emulated devices or in L7",
			Why: "the receiver's throughput was below its line rate", Fix: "more queue pairs; check PCIe width, MTU and pauses of the receiver"},
	}
}

// Sample is what one host counts at one time.
type Sample struct {
	Taken  time.Time                    `json:"taken"`
	Active bool                         `json:"active"`      // the port is up
	HW     Reading[map[string]uint64]   `json:"hw_counters"` // of the port
	Eth    []Reading[map[string]uint64] `json:"ethernet"`    // of each physical interface

	Fallbacks map[string]uint64 `json:"fallbacks,omitempty"` // shards that RDMA did not carry, by reason; only of a running node
}

// End is one host's part in a phase: what it is, and what it counted before and after.
type End struct {
	Host     string `json:"host"`
	Device   string `json:"device"`
	Driver   string `json:"driver"`
	Priority int    `json:"priority"`
	LineMbps int64  `json:"line_mbps"` // 0 is unknown
	IB       bool   `json:"infiniband,omitempty"`
	Before   Sample `json:"before"`
	After    Sample `json:"after"`
	profile  *Profile
}

// Flow is what one sender moved to one receiver.
type Flow struct {
	From    string        `json:"from"`
	To      string        `json:"to"`
	Bytes   uint64        `json:"bytes"`
	Time    time.Duration `json:"time_ns"`
	Corrupt uint64        `json:"corrupt"` // chunks with a wrong checksum
	Err     string        `json:"error,omitempty"`

	Device  string            `json:"device,omitempty"`  // of the sender, device/port; empty: any (L7)
	Into    string            `json:"into,omitempty"`    // of the receiver
	Carried map[string]uint64 `json:"carried,omitempty"` // of Bytes, by transport (L7)
}

// Phases of an active test.
const (
	OneToOne = "one-to-one"
	Incast   = "incast"
	AllToAll = "all-to-all"
	Apart    = "apart" // no load: nodes that cannot take part in layer 7
)

// Phase is one load and what was counted around it.
type Phase struct {
	Layer string `json:"layer"` // L6 or L7
	Kind  string `json:"kind"`
	Ends  []End  `json:"ends"`
	Flows []Flow `json:"flows"`

	Off []string `json:"off,omitempty"` // nodes without RDMA, of Apart

	results []Result // once judged
}

// finish judges a phase and lets go of its counters, which are many where hosts and phases are.
func (p *Phase) finish() {
	p.results = p.Judge()
	p.Ends = nil
}

// name says which phase a result is about.
func (p *Phase) name() string {
	switch {
	case p.Kind == OneToOne && len(p.Flows) > 0:
		return p.Flows[0].From + " to " + p.Flows[0].To
	case p.Kind == Incast && len(p.Flows) > 0:
		return fmt.Sprintf("%d to %s", len(p.Flows), p.Flows[0].To)
	}
	return p.Kind
}

// Judge applies the rules to one phase. A counter that was not there before and after is not measured.
func (p *Phase) Judge() []Result {
	j := &judge{p: p, fixes: byID(activeChecks())}
	for i := range p.Ends {
		p.Ends[i].profile = profileOf(p.Ends[i].Driver)
	}
	if p.Layer == L7 {
		j.carried()
	}
	if p.Kind == Apart {
		return j.out
	}
	j.flows()
	for i := range p.Ends {
		j.end(&p.Ends[i])
	}
	j.congestion()
	return j.out
}

// sends and receives report whether an end has a flow.
func (p *Phase) sends(e *End) bool {
	return slices.ContainsFunc(p.Flows, func(f Flow) bool { return f.From == e.Host && (f.Device == "" || f.Device == e.Device) })
}

// of lists the ends of a host.
func (p *Phase) of(host string) []*End {
	var out []*End
	for i := range p.Ends {
		if p.Ends[i].Host == host {
			out = append(out, &p.Ends[i])
		}
	}
	return out
}

func (p *Phase) receives(e *End) bool {
	return slices.ContainsFunc(p.Flows, func(f Flow) bool { return f.To == e.Host && (f.Into == "" || f.Into == e.Device) })
}

type judge struct {
	p     *Phase
	fixes map[string]Check
	out   []Result
}

func (j *judge) say(id, host string, v Verdict, read, want string) {
	c := j.fixes[id]
	r := Result{Check: id, Layer: j.p.Layer, Host: host, Subject: j.p.name(), Verdict: v, Read: read, Expected: want}
	if r.mean(c); v == Inconclusive {
		r.mean(j.fixes["active.congestion"])
	}
	j.out = append(j.out, r)
}

func (j *judge) flows() {
	ended, bytes := 0, uint64(0)
	for _, f := range j.p.Flows {
		bytes = plus(bytes, f.Bytes)
	}
	for _, f := range j.p.Flows {
		pair := f.From + " to " + f.To
		switch {
		case f.Err != "":
			j.say("active.transfer", f.To, Fail, pair+": "+f.Err, "every transfer completes")
		case f.Bytes == 0 && bytes > 0:
			j.say("active.transfer", f.To, Inconclusive, pair+": nothing was sent, while others sent", "traffic on every path")
		default:
			ended++
		}
		if f.Corrupt > 0 {
			j.say("active.payload", f.To, Fail, fmt.Sprintf("%s: %d chunks with a wrong checksum", pair, f.Corrupt), "every checksum right")
		}
	}
	switch {
	case len(j.p.Flows) == 0 || bytes == 0 && ended == len(j.p.Flows):
		j.say("active.transfer", "all", Inconclusive, "nothing was sent"+j.p.why(), "traffic")
	case ended == len(j.p.Flows):
		j.say("active.transfer", "all", Pass, fmt.Sprintf("%d flows, %d MiB", ended, bytes>>20), "")
	}
}

// growth is by how much named counters grew between two samples.
func growth(names []string, before, after Reading[map[string]uint64], bits32 bool) taken {
	t := taken{found: map[string]uint64{}}
	a, b := take(before, names), take(after, names)
	for _, n := range names {
		x, there := a.found[n]
		y, still := b.found[n]
		if there && still {
			t.found[n] = Delta(x, y, bits32)
		} else {
			t.missing = append(t.missing, n)
		}
	}
	return t
}

func (t taken) sum() uint64 {
	total := uint64(0)
	for _, v := range t.found {
		total = plus(total, v)
	}
	return total
}

// plus is a sum, or where that is too large, the largest number: growth never wraps to none.
func plus(a, b uint64) uint64 {
	if a > math.MaxUint64-b {
		return math.MaxUint64
	}
	return a + b
}

// eth is the growth of ethtool counters over all interfaces of an end.
func (e *End) eth(names []string) taken {
	t := taken{found: map[string]uint64{}}
	for i := range min(len(e.Before.Eth), len(e.After.Eth)) {
		for n, v := range growth(expand(names, e.Priority), e.Before.Eth[i], e.After.Eth[i], false).found {
			t.found[n] = plus(t.found[n], v)
		}
	}
	return t
}

func (e *End) hw(names []string) taken {
	return growth(names, e.Before.HW, e.After.HW, e.profile.Bits32)
}

// whyNot is the reason for which the counters of an end's port were not read, where there is one.
func (e *End) whyNot() string {
	for _, hw := range []Reading[map[string]uint64]{e.Before.HW, e.After.HW} {
		if !hw.OK() {
			return ": " + hw.Reason()
		}
	}
	return ""
}

func (j *judge) end(e *End) {
	loss := e.hw(e.profile.allLoss())
	dropped := e.eth(slices.Concat(e.profile.discards(), e.profile.StormError))
	const still = "no growth"
	proof := e.profile.provenLoss()
	if e.profile.Soft { // it counts a lost READ response only as a retry
		proof = e.profile.Loss
	}
	switch {
	case e.hw(proof).sum() > 0, e.eth(e.profile.EthLoss).sum() > 0, e.eth(e.profile.StormError).sum() > 0:
		read := loss.and(dropped)
		j.say("active.loss", e.Host, Fail, e.Device+": "+read, still)
	case plus(loss.sum(), dropped.sum()) > 0 && len(e.hw(e.profile.Loss).found) == 0:
		j.say("active.loss", e.Host, Unknown, e.Device+": "+loss.and(dropped)+"; no counter of RoCE loss can be read"+e.whyNot(), still)
	case plus(loss.sum(), dropped.sum()) > 0:
		j.say("active.loss", e.Host, Warn, e.Device+": "+loss.and(dropped), still)
	case !j.p.sends(e) && !j.p.receives(e):
		if !e.Before.HW.OK() || !e.After.HW.OK() {
			j.say("active.loss", e.Host, Unknown, e.Device+", which only observes: no loss counter can be read"+e.whyNot(), still)
		}
		return // nothing else is expected of who only looks on
	case len(e.hw(e.profile.Loss).found) == 0:
		j.say("active.loss", e.Host, Unknown, e.Device+": no loss counter can be read"+e.whyNot(), still)
	default:
		j.say("active.loss", e.Host, Pass, fmt.Sprintf("%s: %d counters did not grow", e.Device, len(loss.found)+len(dropped.found)), "")
	}
	link := e.eth(e.profile.Link)
	flap := e.hw(e.profile.LinkHW)
	switch {
	case e.Before.Taken.IsZero() || e.After.Taken.IsZero():
		j.say("active.link", e.Host, Unknown, e.Device+": the host did not report: "+e.After.HW.Reason(), "a link that stays up")
	case !e.Before.Active || !e.After.Active:
		j.say("active.link", e.Host, Fail, e.Device+": the port is not active", "a link that stays up")
	case plus(link.sum(), flap.sum()) > 0:
		j.say("active.link", e.Host, Fail, e.Device+": "+link.and(flap), "a link that stays up")
	default:
		j.say("active.link", e.Host, Pass, e.Device+": up", "")
	}
	if !e.IB {
		j.onPriority(e)
	}
	j.goodput(e)
}

// onPriority compares what a sender sent with what its port, or in layer 7 all its ports, sent on the lossless priority.
func (j *judge) onPriority(e *End) {
	sent := uint64(0)
	for _, f := range j.p.Flows {
		switch {
		case f.From != e.Host:
		case f.Device == e.Device:
			sent = plus(sent, f.Bytes)
		case f.Device == "":
			sent = plus(sent, f.Carried[byRDMA])
		}
	}
	mine, device := []*End{e}, e.Device
	if j.p.Layer == L7 {
		if mine, device = j.p.of(e.Host), "all ports"; mine[0] != e {
			return // the host's first port speaks for all
		}
	}
	seen := taken{found: map[string]uint64{}}
	for _, m := range mine {
		for n, v := range m.eth(m.profile.Bytes).found {
			seen.found[n] = plus(seen.found[n], v)
		}
	}
	if sent == 0 {
		return
	}
	want := fmt.Sprintf("at least 90 %% of %d MiB on priority %d", sent>>20, e.Priority)
	if len(seen.found) == 0 {
		j.say("active.priority", e.Host, Unknown, device+": bytes of a priority are not measured", want)
		return
	}
	read := fmt.Sprintf("%s: %d MiB on priority %d", device, seen.sum()>>20, e.Priority)
	if float64(seen.sum()) < minOnPriority*float64(sent) {
		j.say("active.priority", e.Host, Fail, read, want)
		return
	}
	j.say("active.priority", e.Host, Pass, read, "")
}

func (j *judge) goodput(e *End) {
	if e.profile.Soft || e.LineMbps <= 0 || j.p.Kind == AllToAll || j.p.Layer == L7 {
		return
	}
	bytes, longest := uint64(0), time.Duration(0)
	for _, f := range j.p.Flows {
		if f.To == e.Host && f.Into == e.Device && f.Err == "" {
			bytes, longest = bytes+f.Bytes, max(longest, f.Time)
		}
	}
	if bytes == 0 || longest == 0 {
		return
	}
	mbps := float64(bytes) * 8 / 1e6 / longest.Seconds()
	read := fmt.Sprintf("%.0f of %d Mbit/s", mbps, e.LineMbps)
	if mbps < minGoodput*float64(e.LineMbps) {
		j.say("active.goodput", e.Host, Warn, read, "at least 90 %")
		return
	}
	j.say("active.goodput", e.Host, Pass, read, "")
}

// congestion looks whether the load made anybody pause or slow down.
func (j *judge) congestion() {
	seen, total := map[string]uint64{}, uint64(0)
	for i := range j.p.Ends {
		e := &j.p.Ends[i]
		if !j.p.sends(e) && !j.p.receives(e) {
			continue
		}
		signs := []taken{e.eth(e.profile.PauseRX), e.hw(e.profile.Marks)}
		if j.p.Kind == OneToOne { // elsewhere a slow host would pass for a fabric that pauses
			signs = append(signs, e.eth(e.profile.PauseTX))
		}
		for _, t := range signs {
			for n, v := range t.found {
				seen[n] = plus(seen[n], v)
				total = plus(total, v)
			}
		}
	}
	read := "neither pause frames nor ECN notifications"
	if j.p.Kind != OneToOne {
		read = "neither pause frames from the switch nor ECN notifications"
	}
	if len(seen) == 0 {
		read += " can be measured"
	}
	if total > 0 {
		read = taken{found: seen}.nonzero()
	}
	switch {
	case len(j.p.Ends) > 0 && !slices.ContainsFunc(j.p.Ends, func(e End) bool { return !e.IB }):
		if j.p.Kind != OneToOne {
			j.say("active.congestion", "all", Pass, "InfiniBand: credit-based flow control makes its links lossless, so pauses do not apply", "")
		}
	case j.p.Kind == OneToOne && total > 0:
		j.say("active.pause", "all", Warn, read, "no pauses with one sender")
	case j.p.Kind == OneToOne && len(seen) > 0:
		j.say("active.pause", "all", Pass, read, "")
	case j.p.Kind == OneToOne:
		j.say("active.pause", "all", Unknown, read, "no pauses with one sender")
	case total > 0:
		j.say("active.congestion", "all", Pass, read, "")
	default:
		j.say("active.congestion", "all", Inconclusive, read, "congestion, and no loss under it")
	}
}

// Add puts the results of phases into a report and finds its verdict anew.
func (r *Report) Add(phases ...*Phase) {
	for _, p := range phases {
		r.Mode = "active"
		if p.results == nil {
			p.finish()
		}
		r.Results = append(r.Results, p.results...)
	}
	r.settle()
}

// Refused puts into a report that no load could be made, and why.
func (r *Report) Refused(err error) {
	r.Mode = "active"
	x := Result{Check: "active.transfer", Layer: L6, Host: "all", Verdict: Fail, Read: oerr.Message(err), Expected: "a load between at least two hosts"}
	x.mean(byID(activeChecks())[x.Check])
	r.Results = append(r.Results, x)
	r.settle()
}

// why says why a phase without flows has none.
func (p *Phase) why() string {
	if p.Kind == Incast && len(p.Flows) == 0 {
		return ": it takes three hosts to congest one"
	}
	return ""
}
