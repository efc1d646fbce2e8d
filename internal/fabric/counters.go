package fabric

import (
	"fmt"
	"slices"
	"strings"
)

// counterChecks are what layer 3 has counted since the driver was loaded. Growth under load is judged by watch and by the
// active tests; here it is only a reason to look.
func counterChecks() []Check {
	return []Check{
		{ID: "counters.known", Layer: L3, Reads: "ports/P/hw_counters", Rule: "PASS when at least one loss counter exists; UNKNOWN otherwise",
			Why: "no loss counter can be read, so packet loss would go unnoticed",
			Fix: "look with the vendor's tool; a newer kernel may have the counters: rdma statistic show link {rdma}/{port}", port: checkKnown},
		{ID: "counters.loss", Layer: L3, Reads: "ports/P/hw_counters", Rule: "PASS when all are 0; WARN otherwise",
			Why: "RoCE packets were lost, reordered or corrupted since the driver was loaded; this may predate the fabric's setup or come from dead clients, so watch whether the counters grow",
			Fix: "pfc-check watch; then find the lossy hop from the discard counters of each switch port on the path", port: checkLoss},
		{ID: "counters.discards", Layer: L3, Reads: "ethtool -S", Rule: "PASS when all are 0; WARN otherwise; UNKNOWN when none can be read",
			Why: "this host has run out of buffers and dropped frames since the driver was loaded",
			Fix: "pfc-check watch; when they grow, PFC does not reach the switch in time: check its headroom and the cable length set here", phys: checkDiscards},
		{ID: "counters.pause-sent", Layer: L3, Reads: "ethtool -S", Rule: "PASS below 30 frames per second of uptime; WARN otherwise",
			Why: "this host paused the switch because it cannot keep up with incoming traffic (PCIe, memory, page size)",
			Fix: "check PCIe width and speed, huge pages, IOMMU and NUMA above; pfc-check watch shows whether it continues", phys: checkPauseSent},
		{ID: "counters.storm", Layer: L3, Reads: "ethtool -S", Rule: "PASS when 0; WARN otherwise (watch.storm judges growth); UNKNOWN when not counted",
			Why: "at some time since the driver was loaded, the adapter paused the switch for too long and may have dropped packets",
			Fix: "pfc-check watch shows whether it recurs; if so, find what stalls this host (PCIe, memory); the switch's PFC watchdog should be on", phys: checkStorm},
		{ID: "counters.link", Layer: L3, Reads: "ethtool -S", Rule: "PASS when all are 0; WARN otherwise",
			Why: "a cable or connector corrupts frames, or the link went down; PFC cannot prevent this loss",
			Fix: "clean or replace cable and optics of {dev}; ethtool -m {dev}", phys: checkLink},
	}
}

func checkKnown(s *subject) answer {
	const want = "loss counters"
	if !s.port.Counters.OK() {
		return unread(s.port.Counters, want)
	}
	if s.port.IsInfiniBand() {
		return answer{}
	}
	t := take(s.port.Counters, s.profile.Loss)
	if len(t.found) == 0 {
		return say(Unknown, fmt.Sprintf("%d counters, none of which is known to mean loss", len(s.port.Counters.Value)), want)
	}
	read := fmt.Sprintf("%d of %d", len(t.found), len(s.profile.Loss))
	if len(t.missing) > 0 {
		read += "; not measured: " + strings.Join(t.missing, ", ")
	}
	return pass(read)
}

func checkLoss(s *subject) answer {
	t := take(s.port.Counters, slices.Concat(s.profile.allLoss(), s.profile.LinkHW))
	if len(t.found) == 0 {
		return answer{}
	}
	if bad := t.nonzero(); bad != "" {
		return say(Warn, bad, "0 since the driver was loaded")
	}
	return pass(fmt.Sprintf("%d counters are 0", len(t.found)))
}

// since judges ethtool counters that should be 0.
func (s *subject) since(names []string, must bool) answer {
	if len(names) == 0 {
		return answer{}
	}
	prio, ok := s.lossless()
	if !ok {
		prio, _ = s.wanted()
	}
	t := take(s.phys.Stats, expand(names, prio))
	const want = "0 since the driver was loaded"
	switch bad := t.nonzero(); {
	case bad != "":
		return say(Warn, bad, want)
	case len(t.found) == 0 && must:
		if !s.phys.Stats.OK() {
			return unread(s.phys.Stats, want)
		}
		return say(Unknown, "not measured: "+strings.Join(t.missing, ", "), want)
	case len(t.found) == 0:
		return answer{}
	}
	return pass(fmt.Sprintf("%d counters are 0", len(t.found)))
}

func checkDiscards(s *subject) answer { return s.since(s.profile.discards(), true) }
func checkLink(s *subject) answer     { return s.since(s.profile.Link, false) }

// maxPauseRate is the average number of PFC frames per second that passes. One frame pauses a 100 Gb/s link for at most
// 335 µs, so this is at most 1 % of the time.
const maxPauseRate = 30

// checkPauseSent tolerates occasional PFC frames, which are how a lossless link works.
func checkPauseSent(s *subject) answer {
	a := s.since(s.profile.PauseTX, false)
	prio, ok := s.lossless()
	uptime := s.host.Limits.Uptime.Value
	if a.verdict != Warn || !ok || uptime <= 0 {
		return a
	}
	read := fmt.Sprintf("%s in %d s of uptime", a.read, uptime)
	if take(s.phys.Stats, expand(s.profile.PauseTX, prio)).sum()/uint64(uptime) < maxPauseRate {
		return pass(read)
	}
	return say(Warn, read, fmt.Sprintf("fewer than %d per second", maxPauseRate))
}

func checkStorm(s *subject) answer {
	const want = "no storm since the driver was loaded"
	stopped, warned := take(s.phys.Stats, s.profile.StormError), take(s.phys.Stats, s.profile.StormWarn)
	switch {
	case stopped.nonzero() != "":
		return say(Warn, stopped.nonzero(), want)
	case warned.nonzero() != "":
		return say(Warn, warned.nonzero(), want)
	case len(stopped.found) == 0:
		return say(Unknown, "pause storms are not counted", want)
	}
	return pass("none")
}
