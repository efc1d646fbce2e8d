package host

import (
	"slices"
	"testing"

	"objstore/internal/base/claim"
	"objstore/internal/ident"
)

// twins is a node with two processes: the original, and one that was started on a copy of its disk.
// The copy has the node's place in world.nodes, and the original is appended to it. Package claim
// decides who talks to whom. A refused process would exit; here it runs on, as if it were never told.
type twins struct {
	original, copy *simNode
	starts         map[*simNode]claim.Start
	known          map[ident.Node]claim.Start // by peer; it survives crashes
	unreachable    map[twinLink]bool
	voters         []ident.Node
}

type twinLink struct {
	process *simNode
	peer    ident.Node
}

// startTwin starts a copy of a voter. Each process then reaches changing subsets of the peers.
func (w *world) startTwin(voters []*simNode) {
	w.stats.Twins++
	w.fixedMembers = true
	w.copyNode(voters[0], voters)
	for range 2 {
		w.splitPeers()
		w.run((1 + w.rng.IntN(4)) * voters[0].core.cfg.ElectionTicks)
	}
}

// copyNode starts a second process on a copy of a node's disk. No peer has heard of it yet.
func (w *world) copyNode(x *simNode, voters []*simNode) {
	first := claim.Start{Count: 1, ID: ident.ID{1}, Address: "original"}
	y := &simNode{w: w, id: x.id, fs: x.snapshotDisk(), promises: map[ident.Group]*promises{}, restored: true}
	t := &twins{original: x, copy: y, known: map[ident.Node]claim.Start{}, unreachable: map[twinLink]bool{}}
	t.starts = map[*simNode]claim.Start{x: first, y: claim.Start{ID: ident.ID{2}, Address: "copy"}.Takeover(first)}
	for _, v := range voters {
		t.voters = append(t.voters, v.id)
	}
	w.run(w.rng.IntN(4)) // the copy grows stale
	w.must("open the copy", y.open())
	w.must("start the copy", y.start())
	w.nodes[x.id-1], w.twins = y, t
	w.nodes = append(w.nodes, x)
}

// splitPeers lets each peer reach one of the twins or both, and may separate the two camps.
func (w *world) splitPeers() {
	t := w.twins
	clear(t.unreachable)
	clear(w.cut)
	var camps [2][]ident.Node
	for _, p := range w.nodes {
		if side := w.rng.IntN(5) / 2; side < 2 && p.id != t.copy.id {
			camps[side] = append(camps[side], p.id)
			t.unreachable[twinLink{[]*simNode{t.original, t.copy}[side], p.id}] = true
		}
	}
	if w.rng.IntN(3) > 0 {
		for _, a := range camps[0] {
			for _, b := range camps[1] {
				w.cut[[2]ident.Node{a, b}], w.cut[[2]ident.Node{b, a}] = true, true
			}
		}
	}
	w.announceCopy()
}

// announceCopy shows the copy's claim to the peers that it reaches.
func (w *world) announceCopy() {
	for _, p := range w.nodes {
		w.handshake(w.twins.copy, p.id)
	}
}

// handshake reports whether a peer accepts one of the twins.
func (w *world) handshake(process *simNode, peer ident.Node) bool {
	t := w.twins
	if t.unreachable[twinLink{process, peer}] {
		return false
	}
	if !claim.Accepts(t.known[peer], t.starts[process]) {
		return w.without == guardOneStart
	}
	t.known[peer] = t.starts[process]
	return true
}

func (t *twins) acceptsCopy(peer ident.Node) bool { return t.known[peer] == t.starts[t.copy] }

// connected reports whether one of the twins exchanges Raft messages with a peer.
func (w *world) connected(process *simNode, peer ident.Node) bool {
	t := w.twins
	if process == t.copy && w.without != guardClaim && len(claim.Missing(process.id, [][]ident.Node{t.voters}, t.acceptsCopy)) > 0 {
		return false
	}
	return w.handshake(process, peer)
}

// receiver returns the process that gets a message for a node, or nil.
func (w *world) receiver(from *simNode, to ident.Node) *simNode {
	t := w.twins
	switch {
	case !from.up || w.cut[[2]ident.Node{from.id, to}]:
		return nil
	case t == nil:
	case from.id == t.copy.id && !w.connected(from, to):
		return nil
	case to == t.copy.id:
		both := slices.DeleteFunc([]*simNode{t.original, t.copy}, func(x *simNode) bool { return !w.connected(x, from.id) })
		if len(both) == 0 {
			return nil
		}
		return both[w.rng.IntN(len(both))]
	}
	return w.nodes[to-1]
}

// endTwins stops the original.
func (w *world) endTwins() {
	if t := w.twins; t != nil {
		t.original.kill()
		w.nodes, w.twins = w.nodes[:len(w.nodes)-1], nil
	}
}

// Only the leader counts the original's acknowledgements, so it is not enough that most peers refuse it.
func TestATwinWaitsForEveryOtherVoter(t *testing.T) {
	for _, voters := range []int{3, 5, 7} {
		needsGuard(t, voters, guardClaim, func(w *world) {
			a := w.nodes[0]
			original := w.nodes[1]
			others := w.nodes[2:]
			w.copyNode(original, w.nodes)
			w.twins.unreachable[twinLink{w.twins.copy, a.id}] = true
			w.announceCopy()
			w.run(3) // the copy's start check gets all the answers that it can get
			for _, x := range others[len(others)/2:] {
				w.cut[[2]ident.Node{a.id, x.id}], w.cut[[2]ident.Node{x.id, a.id}] = true, true
			}
			w.run((longestElections + 2) * a.core.cfg.ElectionTicks)
		})
	}
}
