package startguard

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/base/claim"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// twinMemory is how long Twins lists a process after it was last seen.
const twinMemory = 10 * time.Minute

// Twin is a second process of a node that this node has refused.
type Twin struct {
	Node    ident.Node
	Refused string // its internode address
	Running string // the internode address of the accepted process
	At      time.Time
}

// Twins lists the processes that were refused recently, at most one for each node, by node number.
func (g *Guard) Twins() []Twin {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.mu.twins, func(_ ident.Node, t Twin) bool { return time.Since(t.At) > twinMemory })
	return slices.SortedFunc(maps.Values(g.mu.twins), func(a, b Twin) int { return cmp.Compare(a.Node, b.Node) })
}

// noteTwin records a refusal, unless both starts are the same process. A process renews its start when it makes a claim,
// so its earlier requests can arrive outdated: at a peer, or at itself if it has taken over a peer's address.
func (g *Guard) noteTwin(node ident.Node, refused, running claim.Start) {
	if refused.ID == running.ID {
		return
	}
	g.mu.Lock()
	last := g.mu.twins[node]
	g.mu.twins[node] = Twin{Node: node, Refused: refused.Address, Running: running.Address, At: time.Now()}
	g.mu.Unlock()
	if last.Refused != refused.Address || time.Since(last.At) > twinMemory {
		g.cfg.Log.Warn("refused a second process with a node's identity", "node", node, "refused", refused.Address, "running", running.Address)
	}
}

// handle serves wire.MethodStart.
func (g *Guard) handle(ctx context.Context, from wire.Peer, raw []byte) ([]byte, error) {
	if from.Node == 0 {
		return nil, oerr.Errorf("startguard.handle", oerr.PermissionDenied, "the call needs a member's certificate")
	}
	req, err := decodeRequest(raw)
	if err != nil {
		return nil, err
	}
	own := from.Node == g.cfg.Self.ID
	if req.Op == opClaim && !own && g.accept(from.Node, req.Start) == nil { // the reply shows a refusal
		if err := g.flush(ctx); err != nil {
			return nil, err
		}
	}
	g.mu.Lock()
	r := reply{Self: g.mu.self, Active: g.mu.phase != seeking, Known: g.mu.saved.Peers[from.Node], Returned: g.mu.returned[from.Node]}
	superseded := req.Op == opWatch && !own && !claim.Accepts(r.Known, req.Start) && !req.Start.SameLock(r.Known)
	if superseded {
		g.mu.returned[from.Node] = req.Start.ID
	}
	if !own && req.Start.ID == r.Known.ID { // replaces the address of a twin that has given up
		g.mu.callers[from.Node] = req.Start.Address
	}
	g.mu.Unlock()

	switch {
	case own && r.Active && !claim.Accepts(r.Self, req.Start):
		g.noteTwin(from.Node, req.Start, r.Self)
	case superseded:
		g.noteTwin(from.Node, req.Start, r.Known)
	case req.Op == opSurvey && !own:
		v := g.deps.View()
		r.Index = v.Index
		r.Partners = partners(v, from.Node)
		r.Addresses = g.addresses()
		r.Running = r.Known.Address != "" && r.Known.Address != req.Start.Address && g.runsAt(ctx, r.Known.Address, from.Node, req.Start.ID)
		if !r.Running {
			g.noteCaller(from.Node, req.Start.Address)
		} else if req.Start.Compare(r.Known) <= 0 {
			g.noteTwin(from.Node, req.Start, r.Known)
		}
	}
	return json.Marshal(r)
}

func (g *Guard) noteCaller(node ident.Node, addr string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.callers[node] = addr
}

// addresses returns where the other nodes are believed to be. One that is not accepted yet is known only from its calls.
func (g *Guard) addresses() map[ident.Node]string {
	all := map[ident.Node]string{}
	for _, id := range g.deps.Peers() {
		if addr, ok := g.deps.Resolve(id); ok {
			all[id] = addr
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.Copy(all, g.mu.callers)
	return all
}

// partners returns the nodes that could count node's votes and acknowledgements, in ascending order: the members of its
// groups, because a learner may be promoted. Every node is a member of group 0, of which only the voters are listed.
func partners(v *cluster.View, node ident.Node) []ident.Node {
	var nodes []ident.Node
	for id, g := range v.Groups {
		if id != 0 && !slices.ContainsFunc(g.Replicas, func(r cluster.Replica) bool { return r.Node == node }) {
			continue
		}
		for _, r := range g.Replicas {
			if id != 0 || !r.Learner {
				nodes = append(nodes, r.Node)
			}
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
