package fabric

import (
	"slices"
	"strconv"
	"strings"

	"objstore/internal/oerr"
)

// Layers, from the host to the loaded fabric.
const (
	L0 = "L0" // device and library
	L1 = "L1" // port and addresses
	L2 = "L2" // limits, PCIe, memory
	L3 = "L3" // quality of service on this host
	L4 = "L4" // the same on all hosts
	L5 = "L5" // the switch, by LLDP
	L6 = "L6" // active, own traffic
	L7 = "L7" // active, objstore's transport
)

// Check is one row of the table.
type Check struct {
	ID    string
	Layer string
	Reads string // where the facts come from
	Rule  string // when it passes, warns, fails
	Why   string // what it means when it does not pass
	Fix   string // for drivers whose profile has no other; may hold {dev} {rdma} {port} {pci} {prio} {dscp} {class} {pages}

	WhyWarn string // replaces Why in a WARN; may be empty

	host  func(*subject) answer // one of these, by what it is about; none: decided elsewhere (L4, L6, L7)
	port  func(*subject) answer
	iface func(*subject) answer // the interface that a port's GIDs belong to
	phys  func(*subject) answer // each interface that frames leave by
	s3    func(*subject) answer // each interface that serves S3 over RDMA
	link  func(*subject) answer // each interface that carries RDMA of either kind
}

// answer is what a check says; the zero value is "does not apply".
type answer struct {
	verdict    Verdict
	read, want string
	fix        string // instead of the table's
}

func pass(read string) answer { return answer{verdict: Pass, read: read} }
func say(v Verdict, read, want string) answer {
	return answer{verdict: v, read: read, want: want}
}

// unread is the answer where the fact is missing.
func unread[T any](r Reading[T], want string) answer {
	return answer{verdict: Unknown, read: r.Reason(), want: want}
}

// unreadBut is unread with a way to find out all the same.
func unreadBut[T any](r Reading[T], want, fix string) answer {
	a := unread(r, want)
	a.fix = fix
	return a
}

// withDCB makes a check of one that needs the interface's DCB state; where there is none, qos.dcb says all there is to say.
func withDCB(f func(s *subject, d *DCB) answer) func(*subject) answer {
	return func(s *subject) answer {
		if !s.phys.DCB.OK() {
			return answer{}
		}
		return f(s, &s.phys.DCB.Value)
	}
}

// ofPriority makes a check of one about the lossless priority, where DCB shows one.
func ofPriority(f func(d *DCB, prio int) answer) func(*subject) answer {
	return withDCB(func(s *subject, d *DCB) answer {
		prio, ok := s.lossless()
		if !ok {
			return answer{}
		}
		return f(d, prio)
	})
}

// inSlot makes a check of one about a device's PCI slot, which soft devices do not have.
func inSlot(f func(s *subject, p *PCI) answer) func(*subject) answer {
	return func(s *subject) answer {
		if s.dev.PCI.Address.State == Absent {
			return answer{}
		}
		return f(s, &s.dev.PCI)
	}
}

// atMost is the check of something that should be what it can be.
func atMost[T comparable](is, most Reading[T], text func(T) string, want string) answer {
	switch {
	case !is.OK():
		return unread(is, want)
	case !most.OK():
		return unread(most, want)
	case is.Value != most.Value:
		return say(Warn, text(is.Value)+" of "+text(most.Value), text(most.Value))
	}
	return pass(text(is.Value))
}

// byID finds checks of a table by name.
func byID(checks []Check) map[string]Check {
	out := make(map[string]Check, len(checks))
	for _, c := range checks {
		out[c.ID] = c
	}
	return out
}

// subject is what a check looks at.
type subject struct {
	opt     Options
	host    *Host
	dev     *Device
	port    *Port
	iface   *Netdev
	phys    *Netdev
	profile *Profile
	class   Class
	noClass error
	spare   bool // the port has no link or no address, and others do: objstore does not use it
}

// named are the ports that objstore is to use, as device[:port][@address]: those that the operator names, or that a running
// node does use, or those of its settings. None is every active one.
func (h *Host) named(o Options) []string {
	switch {
	case len(o.Devices) > 0:
		return o.Devices
	case h.Node != nil && len(h.Node.Rails) > 0:
		return h.Node.Rails
	}
	return h.Settings.orDefault().Devices
}

// uses reports whether a port is one of those that objstore is to use.
func (h *Host) uses(o Options, d *Device, p *Port) bool {
	named := h.named(o)
	return len(named) == 0 && h.classless(o, d, p) == nil || d.is(p, named...)
}

// is reports whether a port is one of those that are named, with whatever address.
func (d *Device) is(p *Port, named ...string) bool {
	return slices.ContainsFunc(named, func(name string) bool {
		name, _, _ = strings.Cut(name, "@")
		return name == d.Name || name == d.Name+":"+strconv.Itoa(p.Number)
	})
}

// missing lists the devices that were named and are not there.
func (h *Host) missing(o Options) []string {
	var out []string
	for _, name := range h.named(o) {
		found := false
		for d, p := range h.ports() {
			found = found || d.is(p, name)
		}
		if !found {
			out = append(out, name)
		}
	}
	return out
}

// portless lists the devices of which no port could be read, where none was named: nothing of them would be checked.
func (h *Host) portless(o Options) []string {
	if len(h.named(o)) > 0 {
		return nil
	}
	out := slices.Clone(h.Devices.Value)
	for d := range h.ports() {
		out = slices.DeleteFunc(out, func(name string) bool { return name == d.Name })
	}
	return out
}

func (p *Port) active() bool { return p.State.OK() && strings.HasSuffix(p.State.Value, "ACTIVE") }

// ready reports whether a port has a link and, on Ethernet, an address.
func (p *Port) ready() bool {
	return p.active() && (p.IsInfiniBand() || slices.ContainsFunc(p.GIDs, GID.Usable))
}

// spare reports a port that a node skips: no port is named, and another one is in a better state.
func (h *Host) spare(o Options, p *Port) bool {
	for _, other := range h.ports() {
		if other.ready() && !p.ready() || other.active() && !p.active() {
			return len(h.named(o)) == 0
		}
	}
	return false
}

// Checks is the whole table, in the order of the layers.
func Checks() []Check {
	return slices.Concat(deviceChecks(), linkChecks(), limitChecks(), qosChecks(), markingChecks(), counterChecks(), clusterChecks(), peerChecks(), activeChecks(), watchChecks())
}

// Find returns the check of a name.
func Find(id string) (Check, error) {
	for _, c := range Checks() {
		if c.ID == id {
			return c, nil
		}
	}
	if similar := similarCheck(id); similar != "" {
		return Check{}, oerr.Errorf("fabric.Find", oerr.InvalidArgument, "no check is called %q; did you mean %s? (pfc-check explain lists them)", id, similar)
	}
	return Check{}, oerr.Errorf("fabric.Find", oerr.InvalidArgument, "no check is called %q: pfc-check explain lists them", id)
}

// FixFor is the fix of a check for a driver family, with its placeholders.
func (c Check) FixFor(p *Profile) string {
	if fix := p.Fix[c.ID]; fix != "" {
		return fix
	}
	return c.Fix
}

// Judge runs every check of one host, L0 to L3 and L5.
func Judge(h *Host, opt Options) []Result {
	s := &subject{opt: opt, host: h, profile: profileOf("")}
	var out []Result
	table := Checks()
	out = s.run(out, table, "", func(c *Check) func(*subject) answer { return c.host })
	seen := map[string]bool{}
	for _, d := range h.Device {
		for _, p := range d.Port {
			if why := h.classless(opt, d, p); why != nil {
				out = append(out, h.classlessResult(d, p, why))
			}
			if !h.uses(opt, d, p) {
				continue
			}
			p := h.inUse(opt, d, p)
			s := subject{opt: opt, host: h, dev: d, port: p, profile: profileOf(d.Driver.Value)}
			s.class, s.noClass = h.class(opt, p)
			s.spare = h.spare(opt, p)
			name := portName(d, p)
			out = s.run(out, table, name, func(c *Check) func(*subject) answer {
				if s.spare && c.ID != checkOfState && (c.ID != "port.gid" || !p.active()) {
					return nil
				}
				return c.port
			})
			if p.IsInfiniBand() || s.spare {
				continue
			}
			for _, n := range p.Netdev {
				s.iface, s.phys = n, nil
				s.class, s.noClass = h.classOn(opt, p, n)
				if !seen[n.Name] {
					out = s.run(out, table, n.Name, func(c *Check) func(*subject) answer { return c.iface })
				}
				seen[n.Name] = true
				for _, phys := range n.Physical() {
					if s.phys = phys; !seen["/"+phys.Name] {
						out = s.run(out, table, phys.Name, func(c *Check) func(*subject) answer { return c.phys })
					}
					seen["/"+phys.Name] = true
				}
			}
		}
	}
	return judgeS3(judgeLinks(out, table, h, opt), table, h, opt)
}

// class is that of the port's first interface that has one.
func (h *Host) class(opt Options, p *Port) (c Class, err error) {
	for _, n := range p.Netdev {
		if c, err = h.classOn(opt, p, n); err == nil {
			return c, nil
		}
	}
	return c, err
}

func (s *subject) run(out []Result, table []Check, name string, pick func(*Check) func(*subject) answer) []Result {
	for i := range table {
		c := &table[i]
		f := pick(c)
		if f == nil {
			continue
		}
		a := f(s)
		if a.verdict == 0 {
			continue
		}
		if hidden := s.profile.Hides[c.ID]; hidden != "" && a.verdict == Unknown {
			a.fix = hidden
		}
		out = append(out, s.result(c, name, a))
	}
	return out
}

func (s *subject) result(c *Check, name string, a answer) Result {
	r := Result{Check: c.ID, Layer: c.Layer, Host: s.host.Name, Subject: name, Verdict: a.verdict, Read: a.read, Expected: a.want}
	if a.verdict == Pass {
		return r
	}
	r.mean(*c)
	if r.Fix = a.fix; r.Fix == "" {
		r.Fix = c.FixFor(s.profile)
	}
	r.Fix = s.fill(r.Fix)
	return r
}
