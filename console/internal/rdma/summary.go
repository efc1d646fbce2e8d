package rdma

import (
	"slices"

	"objstore/admin"
)

// Summary is the more urgent of the page's two verdicts, for the overview.
type Summary struct {
	State, Detail string
	Tone          string // a CSS class, or "" if RDMA is ready but carries little
	Emulated      bool
}

// Summarize judges the answers as the RDMA page does. traffic is zero if it is unknown.
func Summarize(info admin.Info, traffic admin.Traffic) Summary {
	nodes := joinNodes(info, traffic)
	events := countEvents(nodes)
	v, clients := internodeVerdict(nodes, groupPaths(nodes), events), clientVerdict(nodes, events)
	betweenNodes := len(nodes) > 1 && len(info.RDMA) > 0
	toClients := slices.ContainsFunc(nodes, func(n *node) bool { return n.s3 != nil && n.servesClients() })
	urgency := []tone{normal, good, unknown, warning, bad}
	if more := slices.Index(urgency, clients.Tone) - slices.Index(urgency, v.Tone); more > 0 || (more == 0 && !betweenNodes) {
		v = clients
	}
	s := Summary{Detail: v.Hop + ": " + v.Headline + ".", Tone: string(v.Tone), Emulated: v.Emulated}
	silent := slices.ContainsFunc(nodes, (*node).silent)
	switch {
	case v.Tone == bad:
		s.State = "Failing"
	case v.Tone == warning:
		s.State = "Impaired"
	case v.Tone == good:
		s.State = "In use"
	case v.Tone == unknown && silent:
		s.State, s.Detail = "Unknown", "Some nodes do not respond."
	case v.Tone == unknown:
		s.State, s.Detail = "Unknown", "Some figures are missing."
	case betweenNodes || toClients:
		s.State, s.Tone = "Ready", ""
	case silent:
		s.State = "Off"
		s.Tone = string(unknown)
		s.Detail = "No node that answered uses it."
	default:
		s.State = "Off"
		s.Tone = string(unknown)
		s.Detail = "TCP carries all data."
	}
	return s
}
