package rdma

import (
	"cmp"
	"slices"
	"strings"

	"objstore/admin"
)

// port is a row of the table of ports. A port that serves both nodes and clients has two rows.
type port struct {
	Node, Name, Serves string
	Emulated           bool
	Tone               tone
	State, Detail      string
	Link, Address      string
	MTUBytes           int // 0 if unknown
	SelfTests          []selfTest
}

type selfTest struct {
	Tone tone
	Text string
}

// listPorts returns the ports of all nodes. Those that need attention come first.
func listPorts(nodes []*node) []port {
	var ports []port
	for _, n := range nodes {
		if n.internode != nil {
			for _, r := range n.internode.Rails {
				p := port{Node: n.Name, Name: r.Rail, Serves: "Nodes", Emulated: r.Soft || n.EmulatedRDMA, Tone: good, State: "Up",
					Link: strings.TrimSpace(r.LinkLayer + " " + r.NetDev), Address: strings.TrimPrefix(r.GID, "::ffff:"), MTUBytes: r.MTU}
				if !r.Up {
					p.Tone = bad
					p.State = "Down"
					p.Detail = r.State
				}
				ports = append(ports, p)
			}
			for _, s := range n.internode.Skipped {
				ports = append(ports, port{Node: n.Name, Name: s.Port, Serves: "Nodes", Emulated: n.EmulatedRDMA, Tone: unknown, State: "Not used", Detail: s.Why})
			}
		}
		if n.s3 != nil {
			for _, p := range n.s3.Ports {
				ports = append(ports, clientPort(n, p))
			}
		}
	}
	order := []tone{bad, warning, good, unknown}
	slices.SortStableFunc(ports, func(a, b port) int { return slices.Index(order, a.Tone) - slices.Index(order, b.Tone) })
	return ports
}

func clientPort(n *node, s admin.S3RDMAPort) port {
	p := port{Node: n.Name, Name: s.Name, Serves: "Clients", Emulated: s.Soft || n.EmulatedRDMA, Tone: good, State: "Up", Address: s.Address, MTUBytes: s.MTUBytes}
	if s.Link != nil {
		p.Link = s.Link.Layer
		tones := map[admin.SelfTestResult]tone{admin.SelfTestPassed: good, admin.SelfTestFailed: bad}
		for _, test := range s.Link.SelfTests {
			p.SelfTests = append(p.SelfTests, selfTest{cmp.Or(tones[test.Result], unknown), strings.ToUpper(test.Transport) + " " + string(test.Result)})
		}
		for _, source := range s.Link.Sources {
			p.Detail = cmp.Or(p.Detail, source.Warning)
		}
	}
	if why, failed := pathFailure(s); failed {
		p.Tone = warning
		p.State = "Partly silent"
		p.Detail = why
		if s.Paths.Silent {
			p.Tone, p.State = bad, "Silent"
		}
	}
	if why, failed := selfTestFailure(s); failed {
		p.Tone = warning
		p.State = "Partly up"
		p.Detail = why
	}
	if !s.Up {
		p.Tone = bad
		p.State = "Down"
		p.Detail = s.Reason
	}
	return p
}
