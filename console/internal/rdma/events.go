package rdma

import (
	"cmp"
	"maps"
	"slices"

	"objstore/admin"
	"objstore/console/internal/ui"
)

// eventKind is a way in which RDMA did not carry data.
type eventKind string

const (
	fallback eventKind = "Shard fallback"
	decline  eventKind = "Declined request"
	failure  eventKind = "Failed transfer"
)

// event counts the events of one kind and reason on all nodes.
type event struct {
	Kind   eventKind
	Reason string
	explanation
	Total, Recent uint64
	RecentUnknown bool // a node reported only its total
	nodes         []*node
}

// Nodes names the nodes that counted the event.
func (e event) Nodes() string { return nodeNames(e.nodes) }

// harmless reports whether a healthy cluster has the event too: a request cancels its slowest shards once it has enough.
func (e event) harmless() bool { return e.Kind == fallback && e.Reason == "ended" }

// Tone returns the CSS class of the event.
func (e event) Tone() tone {
	if e.Recent > 0 && !e.harmless() {
		return warning
	}
	return unknown
}

func (e event) summary(noun string) prose {
	return prosef("In the last 5 minutes, %s had the reason `%s`. %s", ui.Plural(int64(e.Recent), noun), e.Reason, e.Meaning)
}

// countEvents returns the events of all nodes, with the most recent events first.
func countEvents(nodes []*node) []event {
	var events []event
	add := func(n *node, kind eventKind, counts []admin.ReasonCount) {
		for _, count := range counts {
			i := slices.IndexFunc(events, func(e event) bool { return e.Kind == kind && e.Reason == count.Reason })
			if i < 0 {
				i, events = len(events), append(events, event{Kind: kind, Reason: count.Reason, explanation: explain(kind, count.Reason)})
			}
			e := &events[i]
			e.Total += count.Total
			e.Recent += count.Recent
			e.nodes = append(e.nodes, n)
			e.RecentUnknown = e.RecentUnknown || n.traffic == nil
		}
	}
	for _, n := range nodes {
		switch {
		case n.traffic != nil:
			add(n, fallback, n.traffic.Fallbacks)
			add(n, decline, n.traffic.Declines)
			add(n, failure, n.traffic.Failures)
		case n.internode != nil:
			for _, reason := range slices.Sorted(maps.Keys(n.internode.Fallbacks)) {
				add(n, fallback, []admin.ReasonCount{{Reason: reason, Total: n.internode.Fallbacks[reason]}})
			}
		}
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Or(cmp.Compare(b.Recent, a.Recent), cmp.Compare(b.Total, a.Total)) })
	return events
}

// recentEvent returns the most frequent recent event of a kind that needs attention.
func recentEvent(events []event, kind eventKind) (event, bool) {
	i := slices.IndexFunc(events, func(e event) bool { return e.Kind == kind && e.Tone() == warning })
	if i < 0 {
		return event{}, false
	}
	return events[i], true
}
