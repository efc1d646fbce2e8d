package host

import (
	"errors"
	"fmt"
	"math/rand/v2"

	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
)

// SimWorld is a simulated cluster for tests outside this package, which may import what imports host.
type SimWorld = world

// NewSimWorld returns a world without nodes. Until Close the system's randomness is that of the seed.
func NewSimWorld(seed uint64, load SimLoad) (w *SimWorld, closed func()) {
	restore := seedRandomness(seed)
	w = newWorld(seed)
	w.load, w.events = load, 18 // each does more
	w.limits.MaxSizePerMsg, w.limits.MaxInflightBytes, w.limits.MaxCommittedBatch = 2<<10, 4<<10, 4<<10
	w.limits.SnapshotChunk, w.limits.MaxUncommitted = 4<<10, 64<<10
	return w, func() { w.close(); restore() }
}

// AddNodes adds n nodes without replicas; they are numbered from 1.
func (w *world) AddNodes(n int) error { return w.addNodes(n) }

// Found begins a group on its first members; all other nodes get an empty replica of it.
func (w *world) Found(g ident.Group, members []Member) error { return w.found(g, members) }

// ReplicaOn is the replica id of a node.
func ReplicaOn(n ident.Node) uint64 { return replicaOf(n) }

// Rand is the world's generator.
func (w *world) Rand() *rand.Rand { return w.rng }

// Nodes is how many there are.
func (w *world) Nodes() int { return len(w.nodes) }

// Schedule runs one schedule and checks it.
func (w *world) Schedule() error { return w.schedule() }

// Settle runs rounds without faults.
func (w *world) Settle(rounds int) error { w.settle(rounds); return w.err }

// Quiet delivers and completes all that is under way, without moving the clock.
func (w *world) Quiet() { w.quiet() }

// NowMS is a node's wall clock.
func (w *world) NowMS(n ident.Node) int64 { return w.nowMS(w.nodes[n-1]) }

// StepClocks sets all wall clocks forward or back. Each node notices at its next tick.
func (w *world) StepClocks(ms int64) { w.stepsMS += ms }

// Stats is what happened.
func (w *world) Stats() SimStats { return w.stats }

// Failf notes that an invariant does not hold.
func (w *world) Failf(format string, args ...any) { w.failf(format, args...) }

// Cut says that nothing goes from one node to another.
func (w *world) Cut(from, to ident.Node) bool { return w.cut[[2]ident.Node{from, to}] }

// Leader is the node that leads a group in its newest term, 0 if none does.
func (w *world) Leader(g ident.Group) ident.Node {
	if l := w.leader(g); l != nil {
		return l.id
	}
	return 0
}

// Believed is the node that a node's replica takes for the group's leader, 0 if it knows none.
func (w *world) Believed(n ident.Node, g ident.Group) ident.Node {
	if lead := w.nodes[n-1].replica(g).lead; lead != 0 {
		return nodeOf(lead)
	}
	return 0
}

// Members is how many members a group's leader knows.
func (w *world) Members(g ident.Group) []Member {
	if l := w.leader(g); l != nil {
		return l.replica(g).members
	}
	return nil
}

// Propose proposes at a node; f is called with the outcome.
func (w *world) Propose(n ident.Node, g ident.Group, data []byte, f func(Applied, error)) {
	w.propose(w.nodes[n-1], g, data, f)
}

// Read asks for a read at a node; f is called when what the node has applied may be read.
func (w *world) Read(n ident.Node, g ident.Group, f func(Applied, error)) {
	w.readIndex(w.nodes[n-1], g, func(a Applied, err error) {
		if err == nil {
			w.stats.Reads++
		}
		f(a, err)
	})
}

// ClientRead is Read, or takes the node's leader lease if it has one.
func (w *world) ClientRead(n ident.Node, g ident.Group, f func(Applied, error)) {
	w.clientRead(w.nodes[n-1], g, f)
}

// View reads what a node has applied.
func (w *world) View(n ident.Node, g ident.Group, f func(Reader) error) error {
	r := newReader(w.nodes[n-1].stores.state.db, g)
	err := f(&r)
	if e := r.release(); err == nil && e != nil {
		err = fmt.Errorf("view: %w", e)
	}
	return err
}

// Status is a node's status of a group.
func (w *world) Status(n ident.Node, g ident.Group) GroupStatus {
	r := w.nodes[n-1].replica(g)
	r.publish()
	return *r.shared.status.Load()
}

// Join adds a learner to a group, or promotes one, and waits for the outcome.
func (w *world) Join(g ident.Group, m Member) error {
	typ := pb.ConfChangeAddNode
	if m.Learner {
		typ = pb.ConfChangeAddLearnerNode
	}
	wt := newWaiter()
	w.leader(g).core.changeMember(g, typ, m, wt)
	w.settle(1)
	for _, x := range w.nodes {
		x.crashAfterInstall = false
	}
	w.quiet()
	return errors.Join(w.err, wt.outcomeOr(errors.New("no outcome")).err)
}

// CheckHashes has the leader of each group propose a hash check.
func (w *world) CheckHashes() {
	for _, g := range w.groups {
		if l := w.leader(g); l != nil && l.replica(g).isReady() {
			l.core.checkHashes(l.replica(g))
		}
	}
}

// Restart crashes a node and starts it again.
func (w *world) Restart(n ident.Node) { w.must("restart", w.nodes[n-1].crash()) }
