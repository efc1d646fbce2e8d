package condition

import (
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/internal/ident"
)

// PortInternode is the Link.Port that carries calls, Raft and shards.
const PortInternode = "internode"

// Link is a port of a peer that a node does not reach directly.
type Link struct {
	Peer    ident.Node `json:"peer"`
	Port    string     `json:"port"` // internode, gossip-tcp or gossip-udp
	Relayed bool       `json:"relayed,omitempty"`
	Why     string     `json:"why,omitempty"`
	// LargeLost means that small packets pass and large ones do not.
	LargeLost bool `json:"large_lost,omitempty"`
}

const maxLinkCauses = 12

const (
	mtuClause = ", probably because of a wrong MTU"
	mtuAdvice = "Small probes pass and large ones do not. Give the nodes' interfaces the same MTU, and the switch ports between them at least that MTU."
)

// pair is the two ends of a link, the lower one first.
type pair [2]ident.Node

// brokenLinks is the links on one port that fail in at least one direction.
type brokenLinks struct {
	pairs     []pair
	causes    []string
	unrelayed bool
	largeLost bool
}

// linkFaults names the broken links between nodes that answered; a silent node has its own finding.
// The gossip port counts only where the internode port works, because one cut breaks both.
func (a *advisor) linkFaults() (faults []finding) {
	seen := map[pair]bool{}
	for _, port := range []string{PortInternode, "gossip"} {
		b := a.brokenOn(port, seen)
		if len(b.pairs) == 0 {
			continue
		}
		for _, p := range b.pairs {
			seen[p] = true
		}
		subject, verb := a.nameLinks(b.pairs), "is"
		if len(b.pairs) > 1 {
			verb = "are"
		}
		advice := say("Check the network and the firewalls there. Until then, other nodes relay the traffic, which is slower.")
		if port != PortInternode {
			advice = say("Check the network and the firewalls there, for both TCP and UDP. Until then, nodes may be taken for dead.")
		} else if b.unrelayed {
			advice = say("Check the network and the firewalls there. Not all of the traffic is relayed, so requests through those nodes may fail.")
		}
		f := degraded(admin.KindLink, subject, fmt.Sprintf("%s %s broken on the %s port", subject, verb, port), advice)
		if b.largeLost {
			f.Text, f.Steps = f.Text+mtuClause, []step{{Text: mtuAdvice}, advice}
		}
		f.Causes = b.causes
		faults = append(faults, f)
	}
	return faults
}

func (a *advisor) brokenOn(port string, skip map[pair]bool) (b brokenLinks) {
	found, exhausted := map[pair]bool{}, a.exhaustedNodes()
	for _, from := range sortedKeys(a.in.Reports) {
		for _, l := range a.in.Reports[from].Broken {
			p := pair{min(from, l.Peer), max(from, l.Peer)}
			if (l.Port == PortInternode) != (port == PortInternode) || !a.answered(l.Peer) || skip[p] {
				continue
			}
			if slices.Contains(exhausted, from) || slices.Contains(exhausted, l.Peer) || a.blamesDNS(from, l.Peer) {
				continue
			}
			if !found[p] {
				found[p], b.pairs = true, append(b.pairs, p)
			}
			b.unrelayed, b.largeLost = b.unrelayed || !l.Relayed, b.largeLost || l.LargeLost
			if len(b.causes) < maxLinkCauses {
				b.causes = append(b.causes, fmt.Sprintf("node %s does not reach node %s directly (%s): %s", a.v.NodeName(from), a.v.NodeName(l.Peer), l.Port, l.Why))
			}
		}
	}
	return b
}

// brokenLink returns the answering node's link to a peer's internode port, or zero if it works.
func (a *advisor) brokenLink(peer ident.Node) Link {
	for _, l := range a.in.Reports[a.in.Self].Broken {
		if l.Peer == peer && l.Port == PortInternode {
			return l
		}
	}
	return Link{}
}

// mtuFault names nodes that run, but whose answers are too large to arrive.
func (a *advisor) mtuFault(silent []ident.Node) finding {
	nodes := enumerate("node", a.names(silent))
	text := fmt.Sprintf("large packets between node %s and %s are lost", a.v.NodeName(a.in.Self), nodes)
	f := degraded(admin.KindLink, nodes, text+mtuClause, step{Text: mtuAdvice})
	f.Causes = a.silences(silent)
	if a.v.Formed {
		f.Steps = append(f.Steps, a.rebuildSteps(DrivesOf(a.v, silent...))...)
	}
	return f
}

// leaderFault reports the groups that have a quorum, but failed a query because their leader cannot
// be called. An election can outlast that query, so it takes a wrong MTU or failing requests too.
func (a *advisor) leaderFault() *finding {
	lasting := func(id ident.Node) bool { return a.brokenLink(id).LargeLost || a.in.Reports[id].Failing > 0 }
	if !slices.ContainsFunc(a.v.Members(), lasting) {
		return nil
	}
	someSilent := len(a.silent()) > 0
	failing := countFunc(a.info.Groups, func(g admin.GroupInfo) bool {
		_, answered := a.in.Queues[ident.Group(g.ID)]
		link := a.brokenLink(ident.Node(g.Leader))
		return g.ID != 0 && !answered && ((g.Leader == 0 && someSilent) || (link.Peer != 0 && !link.Relayed))
	})
	if failing == 0 {
		return nil
	}
	text := fmt.Sprintf("no leader answers for %d of %s, so requests to their buckets fail", failing, count(len(a.groups), "metadata group"))
	return new(critical(admin.KindReads, "cluster", text, step{Text: askAgain}))
}

// nameLinks names the ends. If all links share one, that is the node to look at.
func (a *advisor) nameLinks(pairs []pair) string {
	first := enumerate("node", a.names(pairs[0][:]))
	if len(pairs) == 1 {
		return "the link between " + first
	}
	if hub, others := commonEnd(pairs); hub != 0 {
		return fmt.Sprintf("the links between node %s and %s", a.v.NodeName(hub), enumerate("node", a.names(others)))
	}
	return fmt.Sprintf("the link between %s and %s", first, count(len(pairs)-1, "other link"))
}

// commonEnd returns the one node that all links share and their other ends, or zero if there is none.
func commonEnd(pairs []pair) (ident.Node, []ident.Node) {
	for _, hub := range pairs[0] {
		var others []ident.Node
		for _, p := range pairs {
			if at := slices.Index(p[:], hub); at >= 0 {
				others = append(others, p[1-at])
			}
		}
		if len(others) == len(pairs) && len(pairs) > 1 {
			return hub, others
		}
	}
	return 0, nil
}
