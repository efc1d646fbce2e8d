package fabric

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"objstore/internal/oerr"
)

const wantLossless = "a priority with PFC"

// markingChecks judge the traffic classes and service levels in objstore's settings.
func markingChecks() []Check {
	return []Check{
		{ID: "qos.internode-class", Layer: L3, Reads: "OBJ_RDMA_TRAFFIC_CLASS and OBJ_RDMA_SERVICE_LEVEL",
			Rule: "PASS when they select a priority with PFC; FAIL otherwise; not judged when both are auto",
			Why:  "shards travel on a priority without PFC",
			Fix:  "OBJ_RDMA_TRAFFIC_CLASS={class} OBJ_RDMA_SERVICE_LEVEL={prio}" + inEnvironment, iface: checkInternodeMarking},
		{ID: "qos.s3-class", Layer: L3, Reads: "OBJ_S3_RDMA_TRAFFIC_CLASS and OBJ_S3_RDMA_SERVICE_LEVEL",
			Rule: "PASS when they select a priority with PFC; FAIL when they miss the lossless class; WARN when there is none",
			Why:  "S3 bodies travel on a priority without PFC",
			Fix:  "OBJ_S3_RDMA_TRAFFIC_CLASS={class} OBJ_S3_RDMA_SERVICE_LEVEL={prio}" + inEnvironment, s3: checkS3Marking},
	}
}

const (
	inEnvironment = "   # in the environment of every node and of pfc-check"
	nameTheClass  = "OBJ_RDMA_TRAFFIC_CLASS={class} OBJ_RDMA_SERVICE_LEVEL={prio} OBJ_S3_RDMA_TRAFFIC_CLASS={class} OBJ_S3_RDMA_SERVICE_LEVEL={prio}" +
		inEnvironment + "; this is DSCP {dscp}: if the switches expect another, run again with --dscp"
)

// judgeS3 runs the checks of every interface that serves S3 over RDMA. These need not be the interfaces between nodes.
func judgeS3(out []Result, table []Check, h *Host, opt Options) []Result {
	for d, p := range h.ports() {
		for _, n := range h.s3Netdevs(opt, d, p) {
			s := subject{opt: opt, host: h, dev: d, port: p, iface: n, profile: profileOf(d.Driver.Value)}
			s.class, s.noClass = h.classOn(opt, p, n)
			out = s.run(out, table, n.Name, func(c *Check) func(*subject) answer { return c.s3 })
		}
	}
	return out
}

// s3Netdevs returns a port's interfaces that OBJ_S3_RDMA_DEVICES selects, or else --devices, or else all with an address.
func (h *Host) s3Netdevs(opt Options, d *Device, p *Port) []*Netdev {
	settings := h.Settings.orDefault()
	if settings.S3Off || !p.active() || p.IsInfiniBand() {
		return nil
	}
	named := settings.S3Devices
	if len(named) == 0 {
		named = opt.Devices
	}
	return p.netdevsWith(func(g GID) bool {
		return g.Usable() && (len(named) == 0 || slices.ContainsFunc(named, func(name string) bool {
			_, text, _ := strings.Cut(name, "@")
			addr, err := netip.ParseAddr(text)
			return d.is(p, name) && (err != nil || addr.Unmap() == g.Addr)
		}))
	})
}

func checkInternodeMarking(s *subject) answer {
	m := s.host.Settings.orDefault().Internode
	if !m.explicit() || s.noClass != nil {
		return answer{} // qos.class covers both cases
	}
	return s.judgeMarking(m)
}

func checkS3Marking(s *subject) answer {
	if s.host.Settings == nil {
		a := say(Unknown, "this version of objstore does not report its settings", wantLossless)
		a.fix = "upgrade the host, or check there that OBJ_S3_RDMA_TRAFFIC_CLASS is {class}"
		return a
	}
	a := s.judgeMarking(s.host.Settings.S3)
	if a.verdict == Pass || s.noClass == nil {
		return a
	}
	if s.host.uses(s.opt, s.dev, s.port) && slices.Contains(s.host.inUse(s.opt, s.dev, s.port).Netdev, s.iface) {
		return answer{} // qos.class or qos.dcb reports this interface
	}
	if a.verdict == Fail {
		a.verdict = Warn // a lossy front-end port must not stop RDMA between nodes
	}
	a.read = oerr.Message(s.noClass)
	a.fix = "leave {iface} out of OBJ_S3_RDMA_DEVICES, or make it lossless: pfc-check host --devices {rdma}:{port} prints the commands"
	return a
}

func (s *subject) judgeMarking(m Marking) answer {
	c, err := s.iface.resolve(m.TrafficClass, m.ServiceLevel) // after an error, c is what S3 over RDMA falls back to
	read := fmt.Sprintf("traffic class %d, service level %d", c.TrafficClass, c.ServiceLevel)
	if !m.explicit() {
		read = "auto: " + read
	}
	prio, verdict := s.iface.egress(c)
	if verdict == Unknown {
		return say(Unknown, read+": the host does not show which priority that selects", wantLossless)
	}
	read += fmt.Sprintf(", priority %d", prio)
	_, forced := s.port.forcedClass()
	switch {
	case verdict == Pass:
		return pass(read)
	case forced && !s.class.Tagged:
		return say(Warn, read+", unless the port's override applies", wantLossless)
	case err != nil:
		return say(Warn, read, wantLossless)
	}
	return say(Fail, read, wantLossless)
}
