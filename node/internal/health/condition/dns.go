package condition

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize/english"

	"objstore/admin"
	"objstore/internal/ident"
)

// Unresolved is a peer whose host name a node cannot resolve.
type Unresolved struct {
	Peer ident.Node `json:"peer"`
	Why  string     `json:"why"`
	// Known means that the node still has an address from an earlier lookup.
	Known bool `json:"known,omitempty"`
}

const dnsAdvice = "Check the DNS records, and the name servers in /etc/resolv.conf on %s, or add the names to /etc/hosts there."

// blamesDNS reports whether a peer runs, but a node cannot dial it for lack of an address.
func (a *advisor) blamesDNS(from, peer ident.Node) bool {
	running := a.answered(peer) || len(a.witnesses(peer)) > 0 || a.in.Silent[peer].Gossip == admin.StateAlive
	return running && slices.ContainsFunc(a.in.Reports[from].Unresolved, func(u Unresolved) bool { return u.Peer == peer && !u.Known })
}

// failedLookups is some of the lookups that fail in the cluster.
type failedLookups struct {
	askers, peers string // such as "nodes n1 and n2"
	text          string
	first         string // the error of one lookup
	causes        []string
}

// failedLookups returns the failures that break a link, or else the others. It returns nil if there are none.
func (a *advisor) failedLookups(breaking bool) *failedLookups {
	var f failedLookups
	askers, peers := map[ident.Node]bool{}, map[ident.Node]bool{}
	for _, from := range sortedKeys(a.in.Reports) {
		for _, u := range a.in.Reports[from].Unresolved {
			if a.blamesDNS(from, u.Peer) != breaking {
				continue
			}
			if len(peers) == 0 {
				f.first = u.Why
			}
			askers[from], peers[u.Peer] = true, true
			if len(f.causes) < maxLinkCauses {
				f.causes = append(f.causes, fmt.Sprintf("node %s cannot resolve node %s: %s", a.v.NodeName(from), a.v.NodeName(u.Peer), u.Why))
			}
		}
	}
	if len(peers) == 0 {
		return nil
	}
	f.askers = enumerate("node", a.names(sortedKeys(askers)))
	f.peers = enumerate("node", a.names(sortedKeys(peers)))
	f.text = fmt.Sprintf("%s cannot resolve the host %s of %s", f.askers, english.PluralWord(len(peers), "name", ""), f.peers)
	return &f
}

// dnsFaults names the links that are broken because a name has not resolved since a node's start.
func (a *advisor) dnsFaults() []finding {
	l := a.failedLookups(true)
	if l == nil {
		return nil
	}
	f := degraded(admin.KindLink, l.peers, l.text, say(dnsAdvice+" Until then, requests through %[1]s may fail.", l.askers))
	f.Causes = l.causes
	return []finding{f}
}

// dnsNotices names the host names that have stopped resolving without breaking a link yet.
func (a *advisor) dnsNotices() []finding {
	l := a.failedLookups(false)
	if l == nil {
		return nil
	}
	f := notice(admin.KindDNS, l.peers, fmt.Sprintf("%s (%s)", l.text, l.first),
		say("Running nodes keep the last known addresses, but a node that restarts may not rejoin. "+dnsAdvice, l.askers))
	f.Causes = l.causes
	return []finding{f}
}
