package rdma

import (
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
)

func clientVerdict(nodes []*node, events []event) verdict {
	var bytes split
	for _, n := range filter(nodes, func(n *node) bool { return n.traffic != nil }) {
		bytes.known = true
		bytes.add(n.traffic.ClientRDMA, n.traffic.ClientHTTP)
	}
	v := verdict{ID: "clients", Hop: "Clients to nodes", Other: "HTTP", Shares: bytes.shares(), Emulated: slices.ContainsFunc(nodes, (*node).emulatedPorts)}
	known := filter(nodes, func(n *node) bool { return n.s3 != nil })
	if len(known) == 0 {
		v.judgement = judge(unknown, "Unknown", "No node reports whether it serves S3 over RDMA.", "See the overview for the cluster's health.")
		return v
	}
	j, obstructed := obstacle(known)
	failed, hasFailed := recentEvent(events, failure)
	declined, hasDeclined := recentEvent(events, decline)
	switch {
	case obstructed && j.Tone != normal: // a broken port comes first
	case hasFailed:
		j = judge(warning, "Some RDMA transfers failed", failed.summary("transfer"), failed.Fix)
	case hasDeclined && obstructed:
		j.Tone, j.Fix = warning, declined.Fix
		j.Meaning += prosef(" Clients are asking for RDMA, and are declined with `%s`.", declined.Reason)
	case hasDeclined:
		j = judge(warning, "Some RDMA requests were declined", declined.summary("request"), declined.Fix)
	case !obstructed:
		j = servingClients(bytes).withUncounted(nodes)
	}
	v.judgement = j.withUnknown(filter(nodes, func(n *node) bool { return n.s3 == nil }))
	return v
}

func (n *node) servesClients() bool {
	return n.s3.State == admin.S3RDMAServing && slices.ContainsFunc(n.s3.Ports, func(p admin.S3RDMAPort) bool { return p.Up })
}

// obstacle returns the worst reason why a node or one of its ports does not serve clients.
func obstacle(nodes []*node) (judgement, bool) {
	var j judgement
	if affected, detail := withPort(nodes, selfTestFailure); len(affected) > 0 {
		j = judgement{warning, "A port failed its self-test", explain(decline, "self_test"), detail}
		j.Meaning = prosef("The self-test failed on %s.", nodeNames(affected))
	} else if affected, detail := withPort(nodes, portFailure); len(affected) > 0 {
		j = judgement{warning, "A port is down", explanation{prosef("An RDMA port is down on %s.", nodeNames(affected)), railFix}, detail}
	} else if affected, detail := withPort(nodes, pathFailure); len(affected) > 0 {
		j = judgement{warning, "A port gets no answer", explanation{prosef("Clients do not answer on an RDMA port of %s.", nodeNames(affected)),
			"Check the clients' routes to the port. If it reaches no client, check its switch and uplinks. The node prefers its other ports until this one works."}, detail}
	} else if affected := filter(nodes, (*node).lacksAdapter); len(affected) > 0 {
		j = judgement{normal, "", explanation{prosef("There is no usable RDMA adapter on %s.", nodeNames(affected)),
			"Nothing, if your clients use HTTP. For RDMA, the network check lists what each node lacks."}, affected[0].s3.Reason}
	} else if affected := filter(nodes, func(n *node) bool { return n.s3.State == admin.S3RDMAOff }); len(affected) > 0 {
		j = judge(normal, "", prosef("S3 over RDMA is off on %s: `OBJ_S3_RDMA` is `off`.", nodeNames(affected)), explain(decline, "off").Fix)
	} else if affected := filter(nodes, func(n *node) bool { return !n.servesClients() }); len(affected) > 0 {
		j = judge(warning, "", prosef("No port serves clients yet on %s.", nodeNames(affected)), "If this lasts, read the node's log.")
	} else {
		return j, false
	}
	switch serving := len(filter(nodes, (*node).servesClients)); {
	case serving == 0 && j.Tone == normal:
		j.Headline = "HTTP carries the data"
	case serving == 0:
		j.Tone, j.Headline = bad, "RDMA is down, and HTTP carries the data"
	case serving < len(nodes):
		j.Headline = fmt.Sprintf("RDMA is available on %d of %d nodes", serving, len(nodes))
	}
	return j, true
}

// withPort returns the nodes that have a port with a failure, and the first failure.
func withPort(nodes []*node, failure func(admin.S3RDMAPort) (string, bool)) (affected []*node, first string) {
	for _, n := range nodes {
		for _, p := range n.s3.Ports {
			if why, failed := failure(p); failed {
				if affected = append(affected, n); len(affected) == 1 {
					first = why
					if !strings.Contains(why, p.Name) {
						first = p.Name + ": " + why
					}
				}
				break
			}
		}
	}
	return affected, first
}

func portFailure(p admin.S3RDMAPort) (string, bool) { return p.Reason, !p.Up }

func pathFailure(p admin.S3RDMAPort) (string, bool) {
	fault := p.PathFault()
	return p.Name + " " + fault, fault != ""
}

func selfTestFailure(p admin.S3RDMAPort) (string, bool) {
	if p.Link != nil {
		for _, test := range p.Link.SelfTests {
			if test.Result == admin.SelfTestFailed {
				return test.Reason, true
			}
		}
	}
	return "", false
}

// servingClients judges a cluster in which all known ports serve, and no request for RDMA has recently gone wrong.
func servingClients(bytes split) judgement {
	const clientFix = "Ordinary S3 clients use HTTP. For RDMA, use a client that sends `x-amz-rdma-token`, such as `objstore rdma-bench`."
	switch rdma, http := bytes.latest(); {
	case !bytes.known:
		return judge(unknown, "RDMA is ready", "All ports serve clients, but their traffic is unknown.", "")
	case rdma+http == 0:
		return judge(normal, "RDMA is ready, with no traffic yet", "All ports serve clients that ask for RDMA.", "")
	case rdma < http:
		return judge(normal, "RDMA is ready, but clients mostly use HTTP", "All ports serve, and no recent request for RDMA was declined.", clientFix)
	}
	return judge(good, "RDMA carries the data", "All ports serve. Only clients that do not ask for RDMA use HTTP.", "")
}
