package fabric

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Profile says what one family of drivers shows, and how it is told. Names of counters may hold {prio}. A counter that a
// host does not have is not measured; a profile only says where to look.
type Profile struct {
	Name    string
	Drivers []string // kernel drivers of the RDMA device's PCI function
	Soft    bool     // emulated: right, not fast, and without PFC

	// PriorityFromToS is set if the driver ignores the service level. It derives a priority from the ToS byte and
	// passes that through the VLAN's egress map (irdma_modify_qp_roce).
	PriorityFromToS bool

	Loss     []string // hw_counters that grow when packets are lost or damaged
	LossSide []string // hw_counters that grow with it, and for other reasons too
	Timeouts []string // those of Loss and LossSide that grow whenever a peer does not answer
	EthLoss  []string // ethtool: frames dropped on the lossless priority
	PortLoss []string // ethtool: frames dropped on any priority, lossy TCP included
	PauseRX  []string // ethtool: PFC frames received from the switch
	PauseTX  []string // ethtool: PFC frames sent to the switch: this host cannot keep up
	PauseUS  []string // ethtool: microseconds in pause, received
	Bytes    []string // ethtool: bytes of a priority, sent
	Marks    []string // hw_counters of ECN: marks seen, notifications sent and handled
	StormWarn,
	StormError []string // ethtool: the adapter paused too long; it gave up pausing
	LinkHW []string // hw_counters: the link went down
	Link   []string // ethtool: bad cable or connector: loss that PFC cannot prevent

	Bits32 bool              // hw_counters wrap at 2^32
	Hides  map[string]string // checks that this driver cannot answer, with what to look at instead
	Fix    map[string]string // by check, instead of the check's own
}

// profileOf finds the profile of a kernel driver; unknown drivers have one without names.
func profileOf(driver string) *Profile {
	list := profiles()
	for i := range list {
		if slices.Contains(list[i].Drivers, driver) {
			return &list[i]
		}
	}
	return &list[len(list)-1]
}

// allLoss are the counters that grow when packets are lost, for other reasons too.
func (p *Profile) allLoss() []string { return slices.Concat(p.Loss, p.LossSide) }

// provenLoss are the counters that prove loss. Timeouts do not: any dead client causes them.
func (p *Profile) provenLoss() []string {
	return slices.DeleteFunc(slices.Clone(p.Loss), func(name string) bool { return slices.Contains(p.Timeouts, name) })
}

// discards are all counters of dropped frames.
func (p *Profile) discards() []string { return slices.Concat(p.EthLoss, p.PortLoss) }

// counts are the names of all counters of interfaces, with every priority in place of {prio}.
func (p *Profile) counts() map[string]bool {
	out := map[string]bool{}
	for _, names := range [][]string{p.EthLoss, p.PortLoss, p.PauseRX, p.PauseTX, p.PauseUS, p.Bytes, p.StormWarn, p.StormError, p.Link} {
		for prio := range priorities {
			for _, n := range expand(names, prio) {
				out[n] = true
			}
		}
	}
	return out
}

// expand puts a priority into names.
func expand(names []string, prio int) []string {
	out := make([]string, len(names))
	for i, n := range names {
		out[i] = strings.ReplaceAll(n, "{prio}", strconv.Itoa(prio))
	}
	return out
}

// taken are the values of named counters, with the names that were not there.
type taken struct {
	found   map[string]uint64
	missing []string
}

func take(from Reading[map[string]uint64], names []string) taken {
	t := taken{found: map[string]uint64{}}
	for _, n := range names {
		if v, ok := from.Value[n]; from.OK() && ok {
			t.found[n] = v
		} else {
			t.missing = append(t.missing, n)
		}
	}
	return t
}

// only leaves the counters of these names. Adapters have more than a thousand, and samples of many hosts are kept.
func only(from Reading[map[string]uint64], names map[string]bool) Reading[map[string]uint64] {
	return then(from, func(all map[string]uint64) Reading[map[string]uint64] {
		out := map[string]uint64{}
		for n := range names {
			if v, there := all[n]; there {
				out[n] = v
			}
		}
		return measured(out)
	})
}

// nonzero writes the counters that are not zero, sorted, as "name 3, other 7".
func (t taken) nonzero() string {
	var words []string
	for n, v := range t.found {
		if v > 0 {
			words = append(words, fmt.Sprintf("%s %d", n, v))
		}
	}
	slices.Sort(words)
	return strings.Join(words, ", ")
}

// and joins what two lists of counters say.
func (t taken) and(other taken) string {
	return strings.Trim(t.nonzero()+", "+other.nonzero(), ", ")
}

// Delta is b-a of a counter. bits32 counters wrap at 2^32, from their upper half: samples are seconds apart. One that is
// smaller otherwise was reset, by a driver or firmware that was loaded again, and counts from zero.
func Delta(a, b uint64, bits32 bool) uint64 {
	const wrap = 1 << 32
	if b >= a {
		return b - a
	}
	if bits32 && a >= wrap/2 && a < wrap {
		return b + wrap - a
	}
	return b
}
