package cluster

import (
	"cmp"
	"slices"

	"objstore/internal/ident"
	"objstore/metadata/host"
)

// groupPlan plans the membership of one group of a formed cluster. It is pure and keeps nothing
// between steps: a voter is replaced by adding a learner, promoting it, and then dropping the voter that fits worst.
type groupPlan struct {
	*metaLayout
	id      ident.Group
	members []Replica
	status  host.GroupStatus
	may     choice
	stalled func(Replica) bool // it has been silent for long, or its node is down

	want     int
	limit    int       // of voters on one node
	staying  []Replica // voters on drives that keep metadata, up to the limit
	leaving  []Replica // the other voters, those that have failed first
	learners []Replica
}

func (l *metaLayout) plan(g *Group, st host.GroupStatus, may choice, stalled func(Replica) bool) *groupPlan {
	p := &groupPlan{metaLayout: l, id: g.ID, members: g.Replicas, status: st, may: may, stalled: stalled, want: l.voters}
	if g.ID == 0 {
		p.want = l.voters0
	}
	p.limit = l.nodeLimit(p.want, l.nodes)
	for _, r := range g.Replicas {
		switch {
		case r.Learner:
			p.learners = append(p.learners, r)
		case p.stays(r):
			p.staying = append(p.staying, r)
		case p.failed(r):
			p.leaving = slices.Insert(p.leaving, 0, r)
		default:
			p.leaving = append(p.leaving, r)
		}
	}
	for {
		excess := slices.DeleteFunc(slices.Clone(p.staying), func(r Replica) bool { return votesOn(p.staying, r.Node) <= p.limit })
		if len(excess) == 0 {
			return p
		}
		r := p.leastNeeded(excess)
		p.staying, p.leaving = slices.DeleteFunc(p.staying, func(o Replica) bool { return o.ID == r.ID }), append(p.leaving, r)
	}
}

// votesOn counts the voters that are on a node.
func votesOn(replicas []Replica, n ident.Node) int {
	votes := 0
	for _, r := range replicas {
		votes += btoi(r.Node == n && !r.Learner)
	}
	return votes
}

func (l *metaLayout) failed(r Replica) bool { return !l.v.Fit(r) || l.v.Drives[r.Drive].Out }

func (l *metaLayout) stays(r Replica) bool { return l.v.Fit(r) && l.v.Drives[r.Drive].KeepsMetadata() }

// exists reports whether a replica's drive is still part of the cluster.
func (l *metaLayout) exists(r Replica) bool {
	d := l.v.driveOf(r)
	return d != nil && d.State != DriveRemoved
}

// balancing reports whether replicas and leaders may move merely to spread them.
func (l *metaLayout) balancing() bool {
	return l.v.Setting[SettingRebalance] == "" && !l.v.Recovering()
}

func (p *groupPlan) silent(r Replica) bool { return slices.Contains(p.status.Silent, r.ID) }

func (p *groupPlan) ready(r Replica) bool { return promotable(p.status, r.ID) }

// next returns the step that the group needs. It starts no move that only spreads replicas; see balanceStep.
func (p *groupPlan) next() step {
	if r, ok := removableRetired(p.members, p.status); ok {
		return step{kind: stepRemove, replica: r}
	}
	if i := slices.IndexFunc(p.learners, p.useless); i >= 0 {
		return step{kind: stepRemove, replica: p.learners[i]}
	}
	var s step
	switch {
	case len(p.staying) < p.want:
		s = p.grow()
	case len(p.leaving) > 0:
		s = p.drop(p.leaving[0])
	case len(p.staying) > p.want:
		s = p.drop(p.leastNeeded(p.staying))
	default:
		s = p.useLearner()
	}
	if s.kind == stepNone && p.id == 0 {
		return p.serveNode()
	}
	return s
}

// useless reports whether a learner should leave. In group 0, a node keeps its last replica even if it is down or draining.
func (p *groupPlan) useless(r Replica) bool {
	if p.id != 0 {
		return !p.stays(r) || p.stalled(r)
	}
	return !p.exists(r) || ((!p.stays(r) || p.stalled(r)) && p.redundant(r))
}

// redundant reports whether r's node follows group 0 through another replica that is at least as well placed.
func (p *groupPlan) redundant(r Replica) bool {
	return slices.ContainsFunc(p.members, func(o Replica) bool {
		return o.ID != r.ID && o.Node == r.Node && p.ready(o) && (p.stays(o) || (!p.stays(r) && !p.failed(o) && o.Learner))
	})
}

// grow takes a step towards one more voter that stays.
func (p *groupPlan) grow() step {
	if s := p.dropReplaced(); s.kind != stepNone {
		return s
	}
	voters := countVoters(p.members)
	draining := 0
	failed := 0
	for _, r := range p.leaving {
		failed += btoi(p.failed(r))
		draining += btoi(!p.failed(r) && !p.stays(r))
	}
	if p.v.Paused() && len(p.staying)+draining >= p.want {
		return step{} // only a drain is waiting
	}
	// An even number of voters survives no more failures than one less, and has one more that can fail. A second copy is
	// worth that only if the data has parity.
	byTwo := regularSize(voters) || (voters == 1 && p.profile.M == 0)
	if byTwo && voters < p.want && failed+draining == 0 && p.openDomains() < 2 {
		return p.dismissLearner()
	}
	if usable := p.usableLearners(); len(usable) > 0 {
		best := slices.MinFunc(usable, func(a, b Replica) int {
			return cmp.Or(slices.Compare(p.joinCost(a), p.joinCost(b)), compareBool(!p.ready(a), !p.ready(b)), cmp.Compare(a.ID, b.ID))
		})
		if !p.ready(best) {
			return step{}
		}
		return step{kind: stepPromote, replica: best}
	}
	if s := p.dismissLearner(); s.kind != stepNone {
		return s
	}
	if r, ok := p.newReplica(); ok && (p.id != 0 || p.byDrive) {
		return step{kind: stepAdd, replica: r}
	}
	// Without a replacement, a voter stays in case it returns. That does not apply to one that the operator has given up.
	for _, r := range p.leaving {
		d := p.v.Drives[r.Drive]
		removed := d.State == DriveRemoved
		if removed || (p.failed(r) && d.Mode == ModeDrain && voters > p.minVoters) {
			return p.drop(r)
		}
	}
	return step{}
}

// regularSize reports whether a group of this size survives a failure and has no voter that adds nothing.
func regularSize(voters int) bool { return voters >= minSafeVoters && voters%2 == 1 }

// dropReplaced drops a voter whose replacement already votes, while other leaving voters still lack one. If a node has too
// many votes, the voter must be one of its own: dropping any other would raise that node's share.
func (p *groupPlan) dropReplaced() step {
	if countVoters(p.members) <= p.want {
		return step{}
	}
	if i := slices.IndexFunc(p.leaving, func(r Replica) bool { return votesOn(p.members, r.Node) > p.limit }); i >= 0 {
		return p.drop(p.leaving[i])
	}
	if p.failed(p.leaving[0]) {
		return p.drop(p.leaving[0])
	}
	return step{}
}

// usableLearners returns the learners that may get a vote once they have caught up.
func (p *groupPlan) usableLearners() []Replica {
	return slices.DeleteFunc(slices.Clone(p.learners), func(r Replica) bool { return !p.stays(r) || p.stalled(r) || p.room(r.Node) == 0 })
}

// room returns how many more staying voters a node may have.
func (p *groupPlan) room(n ident.Node) int {
	if p.unlabelled[n] {
		return 0
	}
	return p.limit - votesOn(p.staying, n)
}

// openDomains counts the failure domains that could get a voter now.
func (p *groupPlan) openDomains() int {
	return p.countDrives(p.room, func(d *Drive) bool {
		_, alive := p.may(d)
		return alive && d.KeepsMetadata() && (p.id == 0 || d.Mode == ModeIn) && !holds(p.staying, d)
	})
}

// candidates returns a new learner for each drive that could take one now, in drive order.
func (p *groupPlan) candidates() []Replica {
	var out []Replica
	for _, id := range sortedKeys(p.v.Drives) {
		d := p.v.Drives[id]
		r := replicaOn(d)
		if _, alive := p.may(d); alive && !d.NoMeta && p.stays(r) && !holds(p.members, d) {
			r.Learner = true
			out = append(out, r)
		}
	}
	return out
}

// newReplica picks the drive for one more voter. A standby drive is the last resort, and never serves growth.
func (p *groupPlan) newReplica() (best Replica, ok bool) {
	// A group that grows beyond five voters asks a drive again that has refused, rather than crowd a rack.
	canWait := len(p.leaving) == 0 && len(p.staying) >= mediumVoters
	var least []int
	for _, r := range p.candidates() {
		d := p.v.Drives[r.Drive]
		standby := d.Mode == ModeStandby
		if p.room(r.Node) == 0 || (standby && len(p.leaving) == 0 && regularSize(len(p.staying))) {
			continue
		}
		more, _ := p.may(d)
		avoid := more >= refusedLoad && !canWait
		cost := slices.Concat([]int{btoi(avoid), btoi(standby)}, p.joinCost(r), []int{more}, p.load(r))
		if !ok || slices.Compare(cost, least) < 0 {
			best = r
			least = cost
			ok = true
		}
	}
	return best, ok
}

// crowding counts the other voters that share r's node, and those that share its rack. The more important comes first.
func (l *metaLayout) crowding(voters []Replica, r Replica) []int {
	node, rack := 0, 0
	for _, o := range voters {
		if o.ID != r.ID {
			node += btoi(o.Node == r.Node)
			rack += btoi(l.racks && l.v.Nodes[o.Node].Rack == l.v.Nodes[r.Node].Rack)
		}
	}
	if l.racksFirst {
		return []int{rack, node}
	}
	return []int{node, rack}
}

// load returns the number of other groups' replicas on r's node and on its drive. With fewer than three nodes, a group
// depends on one of them. The node number then stands in for the load, so that all groups depend on the same node.
func (p *groupPlan) load(r Replica) []int {
	node, drive := p.nodeLoad[r.Node], p.driveLoad[r.Drive]
	for _, o := range p.members {
		node -= btoi(o.Node == r.Node)
		drive -= btoi(o.Drive == r.Drive)
	}
	if p.id == 0 {
		return []int{int(r.Node), int(r.Drive)}
	}
	if p.nodes < minSafeVoters {
		node = int(r.Node)
	}
	return []int{node, drive}
}

// cost says how badly r fits in with the other voters. Costs compare lexicographically.
func (p *groupPlan) cost(voters []Replica, r Replica) []int {
	return append(p.crowding(voters, r), p.load(r)...)
}

// leastNeeded returns the one of these staying voters that the group needs least.
func (p *groupPlan) leastNeeded(voters []Replica) Replica {
	return slices.MaxFunc(voters, func(a, b Replica) int {
		return cmp.Or(compareBool(p.stalled(a), p.stalled(b)), slices.Compare(p.cost(p.staying, a), p.cost(p.staying, b)))
	})
}

// drop takes a voter's vote if the group is no less safe afterwards. A voter that works goes only while all others answer,
// unless it is its node's extra vote in an even group: the majority then shrinks with it.
func (p *groupPlan) drop(r Replica) step {
	others := 0
	answering := 0
	siblings := 0
	for _, o := range slices.Concat(p.staying, p.leaving) {
		if o.ID != r.ID {
			others++
			answering += btoi(!p.silent(o))
			siblings += btoi(!p.silent(o) && o.Node == r.Node)
		}
	}
	extra := siblings >= p.limit && others%2 == 1
	switch {
	case answering <= others/2, answering < others && !p.failed(r) && !p.stalled(r) && !extra:
		return step{}
	case p.id == 0 && p.exists(r):
		return step{kind: stepDemote, replica: r}
	}
	return step{kind: stepRemove, replica: r}
}

// useLearner promotes a learner that fits better than a voter, and removes one that has no purpose.
func (p *groupPlan) useLearner() step {
	for _, r := range p.learners {
		if !p.balancing() || !p.stays(r) || p.stalled(r) || p.gain(r) == nil {
			continue
		}
		if !p.ready(r) || slices.ContainsFunc(p.staying, p.silent) {
			return step{}
		}
		return step{kind: stepPromote, replica: r}
	}
	if p.id != 0 {
		return p.dismissLearner()
	}
	if i := slices.IndexFunc(p.learners, p.redundant); i >= 0 {
		return step{kind: stepRemove, replica: p.learners[i]}
	}
	if !p.byDrive || !p.balancing() {
		return step{}
	}
	s, _ := p.bestMove(nil) // with fewer nodes than voters, a node needs more than its one learner
	return s
}

func (p *groupPlan) dismissLearner() step {
	if p.id == 0 || len(p.learners) == 0 {
		return step{}
	}
	return step{kind: stepRemove, replica: p.learners[0]}
}

// gain returns by how much the cost falls if r replaces the worst voter, or nil if it does not. Each such move lowers the
// sums of the squares of the counts in cost, in that order, so moves cannot go in a circle.
func (p *groupPlan) gain(r Replica) []int {
	if p.unlabelled[r.Node] {
		return nil
	}
	voters := append(slices.Clip(p.staying), r)
	own := p.cost(voters, r)
	worst := own
	for _, o := range p.staying {
		if cost := p.cost(voters, o); slices.Compare(cost, worst) > 0 {
			worst = cost
		}
	}
	if p.id == 0 {
		worst = worst[:2] // its votes are no load
	}
	gain := make([]int, len(worst))
	for i := range worst {
		gain[i] = worst[i] - own[i]
	}
	if slices.Max(gain) <= 0 {
		return nil
	}
	return gain
}

// balanceStep starts the move that spreads a healthy metadata group best. It avoids the nodes in busy.
func (p *groupPlan) balanceStep(busy map[ident.Node]bool) (step, []int) {
	if len(p.members) != len(p.staying) || len(p.staying) != p.want {
		return step{}, nil
	}
	return p.bestMove(busy)
}

// bestMove returns the new learner with the highest gain, unless a voter is down.
func (p *groupPlan) bestMove(busy map[ident.Node]bool) (best step, most []int) {
	if slices.ContainsFunc(p.staying, func(r Replica) bool { return busy[r.Node] || p.silent(r) || p.v.Drives[r.Drive].DownSince != 0 }) {
		return step{}, nil
	}
	for _, r := range p.candidates() {
		d := p.v.Drives[r.Drive]
		if more, _ := p.may(d); more >= refusedLoad || busy[r.Node] || d.Mode != ModeIn || d.DownSince != 0 || p.v.Nodes[r.Node].Maintenance {
			continue
		}
		if slices.ContainsFunc(p.learners, func(o Replica) bool { return o.Node == r.Node }) {
			continue
		}
		if gain := p.gain(r); slices.Compare(gain, most) > 0 && !p.needlessRisk(r, gain) {
			best, most = step{kind: stepAdd, replica: r}, gain
		}
	}
	return best, most
}

// serveNode adds a learner of group 0 for a node that has none, or that has a better drive for it.
func (p *groupPlan) serveNode() step {
	has, settled := map[ident.Node]bool{}, map[ident.Node]bool{}
	for _, r := range p.members {
		has[r.Node] = has[r.Node] || !p.failed(r)
		settled[r.Node] = settled[r.Node] || p.stays(r)
	}
	for _, eligible := range []func(*Drive) bool{
		func(d *Drive) bool { return !settled[d.Node] && d.KeepsMetadata() },
		func(d *Drive) bool { return !has[d.Node] && !d.Out },
	} {
		if r, ok := group0Replica(p.v, p.may, func(d *Drive) bool { return eligible(d) && !holds(p.members, d) }); ok {
			r.Learner = true
			return step{kind: stepAdd, replica: r}
		}
	}
	return step{}
}

// leaderChange returns a group whose preferred leader should be another of its voters, with its replicas in the new
// order. It returns nil when the preferred leaders are spread evenly.
func (l *metaLayout) leaderChange(up func(Replica) bool) (ident.Group, []Replica) {
	nodeLeads, driveLeads := map[ident.Node]int{}, map[ident.Drive]int{}
	ids := sortedKeys(l.v.Groups)[1:]
	for _, id := range ids {
		first := l.v.Groups[id].Replicas[0]
		nodeLeads[first.Node]++
		driveLeads[first.Drive]++
	}
	var group ident.Group
	var order []Replica
	most := []int{0, 0}
	for _, id := range ids {
		replicas := l.v.Groups[id].Replicas
		if len(replicas) != l.voters || slices.ContainsFunc(replicas, func(r Replica) bool { return r.Learner || !l.stays(r) || !up(r) }) {
			continue
		}
		first := replicas[0]
		for i, r := range replicas {
			gain := []int{nodeLeads[first.Node] - btoi(r.Node != first.Node) - nodeLeads[r.Node], driveLeads[first.Drive] - 1 - driveLeads[r.Drive]}
			if slices.Compare(gain, most) > 0 {
				group = id
				order = slices.Clone(replicas)
				most = gain
				order[0], order[i] = r, first
			}
		}
	}
	return group, order
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

func compareBool(a, b bool) int { return btoi(a) - btoi(b) }
