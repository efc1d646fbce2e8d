package condition

import (
	"slices"
	"strings"

	"objstore/admin"
	"objstore/internal/ident"
)

// rdmaFaults names the first fault and counts the rest, because the RDMA tables list them all. A
// node's own faults come first, because they also make the other nodes' links to it fail.
func (a *advisor) rdmaFaults() []finding {
	var faults []finding
	add := func(id uint32, what string) {
		node := "node " + a.v.NodeName(ident.Node(id))
		faults = append(faults, rdmaFault(node, what+" on "+node))
	}
	for _, n := range a.info.RDMA {
		for _, r := range n.Rails {
			if !r.Up {
				add(n.Node, "RDMA rail "+r.Rail+" is down")
			}
		}
		if n.Check != nil && n.Check.Verdict == "FAIL" {
			add(n.Node, "the last pfc-check failed")
		}
	}
	for _, n := range a.info.S3RDMA {
		for _, p := range n.Ports {
			if p.FailedSelfTest() {
				add(n.Node, "RDMA port "+p.Name+" failed its self-test")
			}
			if a.failedInService(ident.Node(n.Node), p) {
				add(n.Node, "RDMA port "+p.Name+" is down")
			}
			if fault := p.PathFault(); fault != "" && (cutOff(p) || (p.Paths.Silent && p.Paths.Broken > 0)) {
				add(n.Node, "RDMA port "+p.Name+" "+fault)
			}
		}
	}
	faults = append(faults, a.rdmaLinkFaults()...)
	if len(faults) > 1 {
		faults[0].Text += ", and " + count(len(faults)-1, "more RDMA fault")
	}
	return faults[:min(len(faults), 1)]
}

func rdmaFault(nodes, text string) finding {
	return degraded(admin.KindRDMA, nodes, text, offer("On "+nodes+", run", "objstore pfc-check host")...)
}

// rdmaLinkFaults returns one finding for all failing RDMA links. Either end of a link may be at fault.
func (a *advisor) rdmaLinkFaults() []finding {
	var pairs []pair
	for _, n := range a.info.RDMA {
		for _, p := range n.Peers {
			from, to := ident.Node(n.Node), ident.Node(p.Node)
			link := pair{min(from, to), max(from, to)}
			if p.State == "circuit_open" && a.answered(to) && !slices.Contains(pairs, link) {
				pairs = append(pairs, link)
			}
		}
	}
	if len(pairs) == 0 {
		return nil
	}
	suspects := pairs[0][:]
	if hub, _ := commonEnd(pairs); hub != 0 {
		suspects = []ident.Node{hub}
	}
	return []finding{rdmaFault(enumerate("node", a.names(suspects)), "RDMA is failing on "+a.nameLinks(pairs))}
}

func cutOff(p admin.S3RDMAPort) bool { return p.Paths != nil && p.Paths.CutOff }

// failedInService reports whether a port that has carried clients' data is down, and has no other
// fault that says so. A port that is unplugged or unused is no fault.
func (a *advisor) failedInService(node ident.Node, p admin.S3RDMAPort) bool {
	if p.Up || p.FailedSelfTest() || p.Paths == nil || p.Paths.Bytes == 0 {
		return false
	}
	between := a.in.Reports[node].RDMA
	return between == nil || !slices.ContainsFunc(between.Rails, func(r admin.RDMARail) bool {
		port, _, _ := strings.Cut(r.Rail, "@")
		return port == p.Name && !r.Up
	})
}

// clientPathNotices names the clients that answer on only some ports of a node. The remaining
// ports reach other clients, or have never reached these, so the search begins at the client.
func (a *advisor) clientPathNotices() []finding {
	var clients []string
	for _, n := range a.info.S3RDMA {
		for _, p := range n.Ports {
			if p.PathFault() != "" && !p.Paths.Silent {
				clients = append(clients, p.Paths.Clients...)
			}
		}
	}
	if len(clients) == 0 {
		return nil
	}
	slices.Sort(clients)
	subject := enumerate("client", slices.Compact(clients))
	return []finding{notice(admin.KindRDMA, subject, "some RDMA ports do not reach "+subject,
		say("Check the routes and switches from %s to the ports that are listed as partly silent.", subject))}
}
