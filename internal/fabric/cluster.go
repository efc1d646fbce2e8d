package fabric

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/internal/oerr"
)

// clusterChecks are layer 4: what has to be, or should be, the same on all hosts. They are judged by JudgeCluster. A host of
// which something cannot be told is UNKNOWN in each of them.
func clusterChecks() []Check {
	return []Check{
		{ID: "cluster.reached", Layer: L4, Reads: "each host's agent", Rule: "PASS when all answer; UNKNOWN for one that does not",
			Why: "a host that did not answer could not be checked", Fix: "start the node; or, with agents, start pfc-check agent there, with the same key file, and open its port"},
		{ID: "cluster.link-layer", Layer: L4, Reads: "link layer of each port", Rule: "PASS when the same everywhere; FAIL otherwise",
			Why: "InfiniBand and Ethernet ports cannot talk to each other", Fix: "name the ports of one fabric in OBJ_RDMA_DEVICES"},
		{ID: "cluster.priority", Layer: L4, Reads: "lossless class of each interface", Rule: "PASS when the same everywhere; FAIL otherwise",
			Why: "PFC pauses one priority at each hop, so packets of a host that uses a different priority are dropped", Fix: "pfc-check host --priority {value} on these hosts prints the commands"},
		{ID: "cluster.dscp", Layer: L4, Reads: "lossless class of each interface", Rule: "PASS when the same everywhere; FAIL otherwise",
			Why: "switches classify by DSCP, so packets with a different DSCP go to a lossy queue", Fix: "pfc-check host --dscp {value} on these hosts prints the commands"},
		{ID: "cluster.mtu", Layer: L4, Reads: "MTU of each interface", Rule: "PASS when the same everywhere; FAIL otherwise",
			Why: "packets of a larger MTU are dropped by the receiver or a switch", Fix: "ip link set DEV mtu {value} on these hosts"},
		{ID: "cluster.gid-family", Layer: L4, Reads: "addresses of RoCE v2 GIDs", Rule: "PASS when all hosts have IPv4, or all IPv6; FAIL otherwise",
			Why: "one queue pair cannot join an IPv4 and an IPv6 address", Fix: "give these hosts an address of the family {value}"},
		{ID: "cluster.rate", Layer: L4, Reads: "rate of each port", Rule: "PASS when the same everywhere; WARN otherwise",
			Why: "a slower port fills the switch's buffers whenever a faster one sends to it", Fix: "ethtool DEV; check cable, optics and the switch port on these hosts: expected {value}"},
		{ID: "cluster.driver", Layer: L4, Reads: "driver of each device", Rule: "PASS when the same everywhere; WARN otherwise",
			Why: "adapters of different makers differ in congestion control and retransmission", Fix: "use one family of adapters, or run the active test between each pair of families"},
		{ID: "cluster.firmware", Layer: L4, Reads: "firmware of each device", Rule: "PASS when the same everywhere; WARN otherwise",
			Why: "firmware versions differ in defaults of congestion control", Fix: "update the firmware of these hosts to {value}"},
		{ID: "cluster.ecn", Layer: L4, Reads: "DCQCN of each interface", Rule: "PASS when the same everywhere; WARN otherwise",
			Why: "senders that react to congestion lose bandwidth to those that do not", Fix: "turn DCQCN {value} for the lossless priority on these hosts"},
	}
}

// Member is one host of a cluster: its facts, or why there are none.
type Member struct {
	Name string
	Host *Host // nil: it did not answer
	Err  error
}

// JudgeCluster judges each host by itself (L0 to L3, L5) and all of them together (L4).
func JudgeCluster(members []Member, taken time.Time, opt Options) *Report {
	results, hosts := judgeMembers(members, opt)
	r := newReport("cluster", taken, hosts, results, opt)
	for _, m := range members {
		if m.Host == nil {
			r.Hosts = append(r.Hosts, printable(m.Name, maxName))
		}
	}
	return r
}

func judgeMembers(members []Member, opt Options) ([]Result, []*Host) {
	var results []Result
	var hosts []*Host
	for _, m := range members {
		if m.Host != nil {
			hosts = append(hosts, m.Host)
			results = append(results, Judge(m.Host, opt)...)
		}
	}
	for _, c := range clusterChecks() {
		if c.ID == "cluster.reached" {
			results = append(results, reached(c, members)...)
			continue
		}
		results = append(results, same(c, hosts, opt)...)
	}
	return results, hosts
}

// JudgeHost is the report of one host.
func JudgeHost(h *Host, opt Options) *Report {
	return newReport("host", h.Taken, []*Host{h}, Judge(h, opt), opt)
}

func reached(c Check, members []Member) []Result {
	var out []Result
	for _, m := range members {
		if m.Host == nil {
			out = append(out, Result{Check: c.ID, Layer: c.Layer, Host: m.Name, Verdict: Unknown, Read: oerr.Message(m.Err),
				Expected: "an answer", Meaning: c.Why, Fix: c.Fix})
		}
	}
	if out == nil {
		out = append(out, Result{Check: c.ID, Layer: c.Layer, Host: "all", Verdict: Pass, Read: fmt.Sprintf("%d hosts answered", len(members))})
	}
	return out
}

// told is what one host has for a check of the cluster: every value once, and by name the ports and interfaces of which it
// cannot be told.
type told struct {
	values []string
	silent []string
}

func (t *told) add(who string, r Reading[string]) {
	if !r.OK() {
		t.silent = append(t.silent, who)
		return
	}
	t.values = append(t.values, r.Value)
}

// complete reports whether there is something, and nothing that is missing.
func (t told) complete() bool { return len(t.values) > 0 && len(t.silent) == 0 }

func (t told) String() string { return strings.Join(t.values, ", ") }

// tells is what a host has for a check of the cluster, of every port or interface that is used.
func (h *Host) tells(id string, opt Options) told {
	var t told
	for d, p := range h.ports() {
		if !h.uses(opt, d, p) || len(h.named(opt)) == 0 && !p.active() || h.spare(opt, p) {
			continue
		}
		who := portName(d, p)
		switch id {
		case "cluster.driver":
			t.add(who, d.Driver)
		case "cluster.firmware":
			t.add(who, then(d.Driver, func(driver string) Reading[string] {
				return then(d.Firmware, func(version string) Reading[string] { return measured(strings.TrimSpace(driver + " " + version)) })
			}))
		case "cluster.link-layer":
			t.add(who, p.LinkLayer)
		case "cluster.rate":
			t.add(who, p.rate())
		}
		if p.IsInfiniBand() {
			continue
		}
		if id == "cluster.gid-family" {
			t.add(who, p.family())
		}
		for _, n := range h.inUse(opt, d, p).Netdev {
			class, err := h.classOn(opt, p, n)
			if r, applies := n.tells(id, class, err); applies {
				t.add(n.Name, r)
			}
		}
	}
	slices.Sort(t.values)
	t.values = slices.Compact(t.values)
	slices.Sort(t.silent)
	t.silent = slices.Compact(t.silent)
	return t
}

// family is the kind of addresses that a port's GIDs have.
func (p *Port) family() Reading[string] {
	v4, v6 := false, false
	for _, g := range p.GIDs {
		if g.Usable() {
			v4, v6 = v4 || g.Addr.Is4(), v6 || !g.Addr.Is4()
		}
	}
	switch {
	case v4:
		return measured("IPv4") // IPv4 addresses pair with IPv4, whatever else is there
	case v6:
		return measured("IPv6")
	}
	return Reading[string]{State: Absent, Why: "no usable GID"}
}

// tells is what an interface has for a check of the cluster; false where the check is not about interfaces.
func (n *Netdev) tells(id string, c Class, err error) (Reading[string], bool) {
	switch id {
	case "cluster.mtu":
		return then(n.MTU, func(mtu int64) Reading[string] { return measured(fmt.Sprint(mtu)) }), true
	case "cluster.priority", "cluster.dscp", "cluster.ecn":
	default:
		return Reading[string]{}, false
	}
	switch {
	case err != nil:
		return failed[string]("%s", oerr.Message(err)), true
	case id == "cluster.priority":
		return measured(fmt.Sprint(c.Priority)), true
	case id == "cluster.ecn":
		return n.reacts(c.Priority), true
	case c.Tagged:
		return measured("PCP"), true
	}
	return measured(fmt.Sprint(c.DSCP)), true
}

// reacts is whether DCQCN is on for a priority, on all interfaces that frames leave by.
func (n *Netdev) reacts(prio int) Reading[string] {
	state := "on"
	for _, phys := range n.Physical() {
		if !phys.ECN.OK() {
			return other[string](phys.ECN)
		}
		if !phys.ECN.Value.NP[prio] || !phys.ECN.Value.RP[prio] {
			state = "off"
		}
	}
	return measured(state)
}

// same compares one value over all hosts; that of most hosts is taken for the right one. A host that cannot tell it of a
// port or interface is UNKNOWN and does not count; what it does tell has to fit all the same.
func same(c Check, hosts []*Host, opt Options) []Result {
	if len(hosts) < 2 {
		return nil
	}
	of := make([]told, len(hosts))
	count := map[string]int{}
	var most told
	for i, h := range hosts {
		if of[i] = h.tells(c.ID, opt); of[i].complete() {
			count[of[i].String()]++
		}
	}
	for _, t := range of {
		if n, best := count[t.String()], count[most.String()]; t.complete() && (n > best || n == best && t.String() < most.String()) {
			most = t
		}
	}
	if most.values == nil {
		return untold(c, hosts, of)
	}
	var out []Result
	for i, h := range hosts {
		if of[i].complete() && of[i].String() == most.String() {
			continue
		}
		want := fmt.Sprintf("%s, as on %d of %d hosts", most, count[most.String()], len(hosts))
		out = append(out, of[i].result(c, h.Name, most, want))
	}
	if out == nil {
		out = append(out, Result{Check: c.ID, Layer: c.Layer, Host: "all", Verdict: Pass, Read: fmt.Sprintf("%s on %d hosts", most, len(hosts))})
	}
	return out
}

// untold is what to say where no host can tell. What the hosts' own checks say anyway is not said again.
func untold(c Check, hosts []*Host, of []told) []Result {
	if c.ID != "cluster.firmware" && c.ID != "cluster.rate" {
		return nil
	}
	var out []Result
	for i, h := range hosts {
		if len(of[i].silent) > 0 {
			out = append(out, of[i].result(c, h.Name, told{}, "the same on all hosts"))
		}
	}
	return out
}

// result is that of a host that does not have, or cannot tell, what most hosts have.
func (t told) result(c Check, host string, most told, want string) Result {
	r := Result{Check: c.ID, Layer: c.Layer, Host: host, Verdict: Fail, Read: t.String(), Expected: want}
	switch c.ID {
	case "cluster.rate", "cluster.driver", "cluster.firmware", "cluster.ecn":
		r.Verdict = Warn
	}
	if len(t.silent) > 0 || len(t.values) == 0 {
		missing := "unknown on this host"
		if len(t.silent) > 0 {
			missing = "unknown for " + strings.Join(t.silent, ", ")
		}
		if fits := !slices.ContainsFunc(t.values, func(v string) bool { return !slices.Contains(most.values, v) }); fits || most.values == nil {
			r.Verdict, r.Read = Unknown, missing
			if len(t.values) > 0 {
				r.Read = t.String() + "; " + missing
			}
		} else {
			r.Read += "; " + missing
		}
	}
	r.mean(c)
	r.Fix = strings.ReplaceAll(r.Fix, "{value}", cmp.Or(most.String(), "VALUE"))
	return r
}
