package fabric

import (
	"strings"
	"sync"
)

// Kind is a counter by what it means, whatever drivers call it. Names are those of metrics.
type Kind struct {
	Metric string // without prefix: unit and _total at the end
	Help   string
	Scale  float64 // from the driver's unit

	names func(*Profile) []string
	hw    bool // of the RDMA port, else of its network interfaces
}

// Kinds are all of them.
func Kinds() []Kind {
	return []Kind{
		{"loss_total", "Packets lost, retransmitted or corrupted, according to the driver's counters.", 1,
			(*Profile).allLoss, true},
		{"discards_total", "Frames dropped for lack of buffers on the lossless priority, or on a port without per-priority counters.", 1,
			(*Profile).discards, false},
		{"pauses_received_total", "PFC frames from the switch on the lossless priority: it stops this host.", 1,
			func(p *Profile) []string { return p.PauseRX }, false},
		{"pauses_sent_total", "PFC frames to the switch on the lossless priority: this host cannot keep up.", 1,
			func(p *Profile) []string { return p.PauseTX }, false},
		{"paused_seconds_total", "Time that the lossless priority was stopped by the switch.", 1e-6,
			func(p *Profile) []string { return p.PauseUS }, false},
		{"sent_bytes_total", "Bytes sent on the lossless priority.", 1,
			func(p *Profile) []string { return p.Bytes }, false},
		{"ecn_total", "ECN marks seen, and notifications of congestion sent and handled.", 1,
			func(p *Profile) []string { return p.Marks }, true},
		{"storm_warnings_total", "Pause storm warnings: the adapter paused the switch for a long time.", 1,
			func(p *Profile) []string { return p.StormWarn }, false},
		{"storms_total", "Pause storms: the adapter paused the switch for so long that it stopped pausing and dropped packets.", 1,
			func(p *Profile) []string { return p.StormError }, false},
		{"link_faults_total", "Damaged frames and links that went down, by the interface's counters.", 1,
			func(p *Profile) []string { return p.Link }, false},
		{"port_faults_total", "Links that went down, by the RDMA port's counters.", 1,
			func(p *Profile) []string { return p.LinkHW }, true},
	}
}

// Count is one counter of one port. One that was not measured is not there.
type Count struct {
	Metric    string // of a Kind
	Port      string // device/number
	Interface string // empty: of the RDMA port itself
	Priority  int    // that the driver counts it for; -1: of none
	Counter   string // as the driver calls it
}

// Meter adds counters up from sample to sample, so that those that wrap at 2^32 do not start anew. It is safe for
// concurrent use.
type Meter struct {
	mu struct {
		sync.Mutex
		last map[Count]uint64
		sum  map[Count]uint64
		now  map[Count]bool // in the last sample
	}
}

// Add takes the next sample.
func (m *Meter) Add(ports []PortSample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.last == nil {
		m.mu.last, m.mu.sum = map[Count]uint64{}, map[Count]uint64{}
	}
	m.mu.now = map[Count]bool{}
	for _, p := range ports {
		bits32 := profileOf(p.Driver).Bits32
		p.each(func(c Count, v uint64) {
			m.mu.now[c] = true
			if before, known := m.mu.last[c]; known {
				m.mu.sum[c] += Delta(before, v, bits32 && c.Interface == "")
			} else {
				m.mu.sum[c] = v
			}
			m.mu.last[c] = v
		})
	}
}

// Each calls f for every counter of the last sample, with what it came to in the driver's unit.
func (m *Meter) Each(f func(Count, uint64)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.mu.now {
		f(c, m.mu.sum[c])
	}
}

// each calls f for every counter of a port that was measured.
func (p *PortSample) each(f func(Count, uint64)) {
	profile := profileOf(p.Driver)
	for _, k := range Kinds() {
		if k.hw {
			for name, v := range take(p.Sample.HW, k.names(profile)).found {
				f(Count{Metric: k.Metric, Port: p.Port, Priority: -1, Counter: name}, v)
			}
			continue
		}
		for i, stats := range p.Sample.Eth {
			iface := ""
			if i < len(p.Interfaces) {
				iface = p.Interfaces[i]
			}
			for _, name := range k.names(profile) {
				c := Count{Metric: k.Metric, Port: p.Port, Interface: iface, Priority: -1, Counter: expand([]string{name}, p.Priority)[0]}
				if strings.Contains(name, "{prio}") {
					c.Priority = p.Priority
				}
				if v, there := stats.Value[c.Counter]; stats.OK() && there {
					f(c, v)
				}
			}
		}
	}
}
