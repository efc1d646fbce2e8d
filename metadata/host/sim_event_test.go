package host

import (
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func (w *world) leader(g ident.Group) *simNode {
	var best *simNode
	for _, x := range w.nodes {
		if r := x.replica(g); x.up && r != nil && r.leader && (best == nil || r.term > best.replica(g).term) {
			best = x
		}
	}
	return best
}

func (w *world) pick() *simNode { return w.nodes[w.rng.IntN(len(w.nodes))] }

func (w *world) pickGroup() ident.Group { return w.groups[w.rng.IntN(len(w.groups))] }

// schedule runs random events, heals everything and checks.
func (w *world) schedule() error {
	faults := w.rng.IntN(4) // 0: none, 1: network, 2: crashes, 3: both
	network, crashes := faults&1 != 0, faults&2 != 0
	if w.faults {
		w.fault()
	}
	if w.faults && w.rng.IntN(4) == 0 {
		w.threatenLease()
	}
	if network && w.rng.IntN(2) == 0 {
		w.isolate()
	}
	for range w.events + w.rng.IntN(2*w.events) {
		w.stats.Events++
		w.event(network, crashes)
		if w.err != nil {
			return w.err
		}
	}
	return w.heal(crashes)
}

// isolate cuts one node off for long: a leader, or one that will need a snapshot.
func (w *world) isolate() {
	x := w.pick()
	g := w.pickGroup()
	if l := w.leader(g); l != nil && w.rng.IntN(2) == 0 {
		x = l
	}
	w.cutOff(x)
	if w.rng.IntN(2) == 0 {
		return
	}
	// The rest goes on and cuts its logs; what the one alone still proposes stays behind.
	for range w.rng.IntN(4) {
		w.load.Client(x.id)
		x.drain()
	}
	if w.rng.IntN(2) == 0 { // it stands still meanwhile, and believes what it believed
		rest := slices.DeleteFunc(slices.Clone(w.nodes), func(y *simNode) bool { return y == x })
		for range 14 {
			w.tick(rest...)
			w.quiet()
		}
	} else {
		w.settle(w.rng.IntN(14))
	}
	for range 4 + w.rng.IntN(6) {
		w.load.Client(0)
		w.quiet()
	}
	for _, y := range w.nodes {
		w.flushAndTruncate(y)
		y.drain()
	}
	w.quiet()
	w.read(x, g)
	w.quiet()
}

// read checks that a read sees everything that any replica had applied when it began: the outcome may have been told.
func (w *world) read(x *simNode, g ident.Group) {
	if x.holdsLease(g) {
		w.clientRead(x, g, func(Applied, error) {})
	}
	floor := w.seen[g]
	w.readIndex(x, g, func(a Applied, err error) {
		if err != nil {
			return
		}
		w.stats.Reads++
		if a.Index < floor {
			w.failf("invariant 1: a read on node %d saw index %d of group %d, but %d was applied before it began", x.id, a.Index, g, floor)
		}
	})
}

func (w *world) readIndex(x *simNode, g ident.Group, f func(Applied, error)) {
	op := &simOp{w: newWaiter(), node: x, g: g, read: true, f: f}
	w.ops = append(w.ops, op)
	x.core.readIndex(g, op.w)
}

func (w *world) propose(x *simNode, g ident.Group, data []byte, f func(Applied, error)) {
	op := &simOp{w: newWaiter(), node: x, g: g, f: f}
	w.ops = append(w.ops, op)
	w.stats.Proposed++
	x.core.propose(g, []proposal{{data, op.w}})
}

// crashAndRead reads at every step of the way back: a leader that has not committed in its term knows too little.
func (w *world) crashAndRead(x *simNode) error {
	if err := x.crash(); err != nil || w.rng.IntN(2) == 0 {
		return err
	}
	g := w.pickGroup()
	for range 12 {
		w.tick(x)
		x.drain()
		x.apply()
		x.drain()
		x.write()
		x.complete()
		x.drain()
		w.read(x, g)
		x.drain()
		w.collect()
	}
	return nil
}

func (w *world) event(network, crashes bool) {
	x := w.pick()
	if x.crashAfterInstall {
		if err := x.crash(); err != nil {
			w.failf("crash after install: %v", err)
		}
	}
	switch p := w.rng.IntN(100); {
	case p < 14:
		w.tick(w.nodes...)
	case p < 18:
		w.tick(x)
	case p < 48:
		for range 1 + w.rng.IntN(6) {
			w.deliver(network)
		}
	case p < 62:
		x.write()
		if w.rng.IntN(4) > 0 {
			x.complete()
		}
	case p < 72:
		x.apply()
	case p < 84:
		w.load.Client(0)
	case p < 87:
		x.streamOne(network)
	case p < 90:
		w.flushAndTruncate(x)
	case p < 91 && network:
		w.partition()
	case p < 93 && crashes:
		if err := w.crashAndRead(x); err != nil {
			w.failf("crash: %v", err)
		}
	case p < 96:
		w.changeMembers()
	case p < 97:
		w.transfer()
	case p < 98:
		g := w.pickGroup()
		if l := w.leader(g); l != nil && l.replica(g).isReady() {
			w.stats.HashChecks++
			l.core.checkHashes(l.replica(g))
		}
	default:
		w.settle(1 + w.rng.IntN(9))
	}
	for _, x := range w.nodes {
		x.drain()
	}
	w.collect()
}

func (w *world) deliver(network bool) {
	if len(w.net) == 0 {
		return
	}
	i := 0
	if network {
		i = w.rng.IntN(len(w.net))
	}
	m := w.net[i]
	if !network || w.rng.IntN(20) > 0 { // else: delivered twice
		w.net = slices.Delete(w.net, i, i+1)
	}
	if network && w.rng.IntN(12) == 0 {
		return
	}
	to := w.receiver(m.from, m.to)
	if to == nil {
		return
	}
	b, err := decodeBatch(m.batch)
	if err != nil {
		w.failf("node %d: %v", m.to, err)
	}
	to.core.stepBatch(b)
	to.drain()
}

// collect takes outcomes. What they lead to may begin new operations.
func (w *world) collect() {
	ops := w.ops
	w.ops = nil
	for _, op := range ops {
		select {
		case o := <-op.w.ch:
			if !op.read {
				w.count(o)
			}
			op.f(o.applied, o.err)
		default:
			w.ops = append(w.ops, op)
		}
	}
}

func (w *world) count(o outcome) {
	switch {
	case o.err == nil:
		w.stats.Acked++
	case oerr.KindOf(o.err) == oerr.OutcomeUnknown:
		w.stats.Unknown++
	}
}

func (w *world) flushAndTruncate(x *simNode) {
	if w.rng.IntN(3) > 0 {
		if err := x.stores.state.flush(); err != nil {
			w.failf("flush: %v", err)
			return
		}
	}
	d, err := x.stores.state.durable(w.groups)
	if err != nil {
		w.failf("durable: %v", err)
		return
	}
	before := x.metrics.truncations.Load()
	x.core.truncate(d)
	w.stats.Truncations += int(x.metrics.truncations.Load() - before)
}

func (w *world) partition() {
	if len(w.cut) > 0 && w.rng.IntN(2) == 0 {
		clear(w.cut)
		return
	}
	if w.rng.IntN(2) == 0 {
		for range 1 + w.rng.IntN(3) {
			w.cutLink(w.pick(), w.pick())
		}
		return
	}
	side := w.rng.IntN(1 << min(len(w.nodes), 30))
	for _, a := range w.nodes {
		for _, b := range w.nodes {
			if side>>a.id&1 != side>>b.id&1 {
				w.cut[[2]ident.Node{a.id, b.id}] = true
				if w.rng.IntN(6) > 0 { // sometimes in one direction only
					w.cut[[2]ident.Node{b.id, a.id}] = true
				}
			}
		}
	}
}

// cutLink cuts one link, in one direction or in both.
func (w *world) cutLink(from, to *simNode) {
	w.cut[[2]ident.Node{from.id, to.id}] = true
	if w.rng.IntN(2) == 0 {
		w.cut[[2]ident.Node{to.id, from.id}] = true
	}
}

// changeMembers adds the nodes that are not members yet, as learners and then as voters; of group 0 all are members.
func (w *world) changeMembers() {
	g := w.groups[len(w.groups)-1]
	l := w.leader(g)
	if l == nil || w.fixedMembers {
		return
	}
	x := w.nodes[w.rng.IntN(len(w.nodes))]
	id, wt := x.replica(g).id, newWaiter()
	m := l.replica(g).member(id)
	switch {
	case m == nil:
		l.core.changeMember(g, pb.ConfChangeAddLearnerNode, Member{Replica: id, Node: x.id}, wt)
	case m.Learner:
		l.core.changeMember(g, pb.ConfChangeAddNode, Member{Replica: id}, wt)
	default:
		return
	}
	w.stats.Members++
}

func (w *world) transfer() {
	g := w.pickGroup()
	if l := w.leader(g); l != nil {
		l.core.transfer(g, w.pick().replica(g).id, newWaiter())
	}
}

// settle lets every node do all it wants for some rounds without faults.
func (w *world) settle(rounds int) {
	for range rounds {
		w.tick(w.nodes...)
		w.quiet()
	}
}

func (w *world) quiet() {
	for range 200 {
		idle := len(w.net) == 0
		// Bounded, because a restored follower and its leader repeat one rejection until the next heartbeat.
		for n := 4 * len(w.net); n > 0 && len(w.net) > 0; n-- {
			w.deliver(false)
		}
		for _, x := range w.nodes {
			x.drain()
			idle = idle && len(x.appends)+len(x.applies)+len(x.written)+len(x.orders) == 0
			if x.crashAfterInstall {
				continue // stopped in the middle of an install
			}
			x.write()
			x.complete()
			x.apply()
			for len(x.orders) > 0 {
				x.streamOne(false)
			}
			x.drain()
		}
		w.collect()
		if idle && len(w.net) == 0 || w.err != nil {
			return
		}
	}
}

// maxHealRounds is how many rounds without faults may pass until everything has come to rest.
const maxHealRounds = 120

// heal ends all faults, waits until one leader of each group has everybody up to date, and checks the invariants.
func (w *world) heal(crashes bool) error {
	clear(w.cut)
	w.endTwins()
	for round := 0; ; round++ {
		w.settle(1)
		for _, x := range w.nodes {
			if x.crashAfterInstall && crashes && round < 20 {
				if err := x.crash(); err != nil {
					return err
				}
			}
			x.crashAfterInstall = false
		}
		if w.err != nil {
			return w.err
		}
		if w.converged() && w.load.Idle() && len(w.ops) == 0 {
			if !w.fixedMembers {
				break
			}
			if err := w.endFault(); err != nil {
				return err
			}
		}
		if round > maxHealRounds {
			return fmt.Errorf("not converged after %d rounds: %d operations without an outcome%s", round, len(w.ops), w.describe())
		}
	}
	if err := w.check(); err != nil {
		return err
	}
	if err := w.load.Check(); err != nil {
		return err
	}
	return w.err
}

func (w *world) converged() bool {
	for _, g := range w.groups {
		l := w.leader(g)
		if l == nil || !l.replica(g).isReady() {
			return false
		}
		lr := l.replica(g)
		for _, m := range lr.members {
			r := w.nodes[nodeOf(m.Replica)-1].replica(g)
			if r.stopped && w.fixedMembers {
				continue
			}
			if r.applied.index != lr.hs.commit || r.lead != lr.id || r.applied.index != lr.log.last.index {
				return false
			}
		}
	}
	return true
}

func (w *world) describe() string {
	s := ""
	for _, g := range w.groups {
		for _, x := range w.nodes {
			r := x.replica(g)
			s += fmt.Sprintf("\n  group %d node %d: term %d lead %#x leader %t applied %d commit %d last %d trunc %d held %d members %d", g, x.id, r.term, r.lead, r.leader,
				r.applied.index, r.hs.commit, r.log.last.index, r.log.trunc.index, len(r.held), len(r.members))
		}
	}
	for _, op := range w.ops {
		s += fmt.Sprintf("\n  operation of group %d on node %d, read %t", op.g, op.node.id, op.read)
	}
	return s
}

// check compares the members' rows.
func (w *world) check() error {
	for _, g := range w.groups {
		var first uint64
		members := w.leader(g).replica(g).members
		for i, m := range members {
			x := w.nodes[nodeOf(m.Replica)-1]
			res, err := (&hashJob{r: x.replica(g), codeOnly: w.Reworded, rows: x.stores.state.scan(g, nil)}).run(nil)
			if err != nil {
				return err
			}
			sum := res.hash
			if i == 0 {
				first = sum
			} else if sum != first {
				return fmt.Errorf("invariant 9: nodes %d and %d differ at applied index %d of group %d", nodeOf(members[0].Replica), x.id, x.replica(g).applied.index, g)
			}
		}
	}
	return nil
}
