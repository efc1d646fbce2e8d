package recovery

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/node/internal/storage/replicas"
)

// A restarted group skips this many terms and log indexes. It is then newer than every lost replica and every earlier backup.
const (
	termGap  = 1 << 20
	indexGap = 1 << 30
)

// ErrRecovered means that an earlier run has done everything that was asked for.
var ErrRecovered = errors.New("the recovery has been applied already: start the nodes")

// Options are the operator's decisions.
type Options struct {
	Lost        []string      // names or numbers of the nodes that will never return
	LostDrives  []ident.Drive // of surviving nodes
	EmptyGroups []ident.Group // may begin empty if nothing is left of them
	Peers       []string      // addresses of waiting nodes that the folders do not know
}

// Plan is a recovery that has not been applied yet.
type Plan struct {
	*survey
	self    *Node
	options Options
	editor  *cluster.RecoveryEditor
	groups  []groupPlan // in order, so group 0 is first
	record  cluster.Recovery
	view    *cluster.View // group 0 after the recovery
	rows    []byte        // group 0 before it
	changes []cluster.RowChange
	level   uint32            // the format level before it
	open    *cluster.Recovery // an earlier recovery that has not ended, or nil

	keyNotes []string // what happens to the cluster's keys and to access keys
}

// groupPlan is what happens to one group.
type groupPlan struct {
	ID          ident.Group
	source      cluster.RecoverySource
	held        []heldReplica // every surviving replica
	best        *heldReplica  // the most advanced usable one, or nil
	newest      int64
	spans       []metadata.Span
	term, index uint64            // of the new beginning
	members     []cluster.Replica // afterwards
}

type heldReplica struct {
	*replicaReport
	on *survivor
}

// restarted reports whether the group gets new replicas. Group 0 always does, because its rows change.
func (g *groupPlan) restarted() bool { return g.ID == 0 || g.source != cluster.SourceMajority }

// restart returns the new beginning of member i.
func (g *groupPlan) restart(i int) host.Restart {
	to := host.Restart{Group: g.ID, Replica: g.members[i].ID, Term: g.term, Index: g.index}
	for _, m := range g.members {
		to.Members = append(to.Members, host.Member{Replica: m.ID, Node: m.Node, Learner: m.Learner})
	}
	return to
}

// Plan finds the waiting nodes and decides what each group continues from. It changes nothing.
func (n *Node) Plan(ctx context.Context, o Options, now time.Time) (*Plan, error) {
	s, err := n.survey(ctx, o.Peers)
	if err != nil {
		return nil, err
	}
	return n.plan(ctx, s, o, now)
}

func (n *Node) plan(ctx context.Context, s *survey, o Options, now time.Time) (*Plan, error) {
	p := &Plan{survey: s, self: n, options: o}
	if err := p.loadConfig(ctx); err != nil {
		return nil, err
	}
	before := p.editor.View()
	if err := p.checkLost(ctx); err != nil {
		return nil, err
	}
	if before.Recovering() {
		p.open = before.Recovery
	}
	lastNode, lastDrive := p.lastNumbers()
	var ids []ident.Node
	for _, v := range s.survivors {
		ids = append(ids, v.Node)
	}
	p.record.Began = now.UnixMilli()
	p.record.Exclusion = p.editor.ShutOut(ids, o.LostDrives, lastNode, lastDrive, now)
	if err := errors.Join(p.planGroups(), p.planKeys(now)); err != nil {
		return nil, err
	}
	newKeys := n.reissued && !bytes.Equal(n.creds.CACert, before.Secrets().CACert)
	// A cluster that does not serve cannot replace a node, and cannot be finalized without it.
	stranded := p.level < format.Serving && len(p.record.Lost) > 0
	if !newKeys && !stranded && !slices.ContainsFunc(p.groups, func(g groupPlan) bool { return g.source != cluster.SourceMajority }) &&
		!slices.ContainsFunc(s.survivors, func(v *survivor) bool { return v.Recovery.Pending }) {
		if unused := p.unusedBackupNotes(); len(unused) > 0 {
			return nil, errors.New(strings.Join(unused, "\n"))
		}
		if before.Recovering() && len(p.record.Lost) == 0 {
			return nil, ErrRecovered
		}
		if p.level < format.Serving {
			return nil, errors.New("no node is lost and every metadata group has a majority, so there is nothing to recover: " +
				"start the nodes, and run objstore admin upgrade finalize")
		}
		return nil, errors.New("every metadata group still has a majority, so there is nothing to recover: " +
			"start the nodes, and replace what is lost (docs/operations/failures.md)")
	}
	spans := map[ident.Group][]metadata.Span{}
	for _, g := range p.groups {
		spans[g.ID] = g.spans
		entry := cluster.RecoveredGroup{Group: g.ID, Source: g.source, Newest: g.newest}
		if g.source == cluster.SourceSurvivor {
			entry.Node = g.best.on.Node
		}
		p.record.Groups = append(p.record.Groups, entry)
	}
	p.record.Buckets = p.editor.MatchBuckets(spans, now)
	if p.open != nil {
		mergeOpen(&p.record, p.open, p.groups)
	}
	p.changes = p.editor.Finish(&p.record, p.groups[0].index)
	p.view = p.editor.View()
	return p, nil
}

// loadConfig reads the newest copy of group 0, and adds what the survivors' folders say about themselves.
func (p *Plan) loadConfig(ctx context.Context) error {
	g := p.chooseSource(0)
	switch g.source {
	case cluster.SourceEmpty:
		return errors.New("no replica of group 0 has survived, so the cluster map is unknown: pass --backup, or check that every surviving node runs objstore recover --wait")
	case cluster.SourceBackup:
		p.rows = p.self.backup.config
	default:
		r, err := g.best.on.do(ctx, &request{Step: stepRows, Session: g.best.on.Session})
		if err != nil {
			return fmt.Errorf("node %s: %w", g.best.on.Name, err)
		}
		p.rows = r.Rows
	}
	rows, err := replicas.ReadRows(p.rows)
	if err != nil {
		return err
	}
	v, err := cluster.LoadView(rows)
	if err != nil {
		return err
	}
	p.level = v.Format
	if !v.Formed {
		return p.unformedError()
	}
	if p.editor, err = cluster.NewRecoveryEditor(rows); err != nil {
		return err
	}
	for _, s := range p.survivors {
		var drives []cluster.Drive
		for _, d := range s.Drives {
			drives = append(drives, d.Drive)
		}
		// The addresses matter only for a node that the map does not have. It registers its own when it starts.
		addr := cmp.Or(p.addresses[s.Node], s.addr, fmt.Sprintf("(unknown-%d):1", s.Node))
		if err := p.editor.AddSurvivor(cluster.Node{ID: s.Node, Name: s.Name, S3: addr, Admin: addr, Internode: addr, Gossip: addr}, drives); err != nil {
			return err
		}
	}
	return nil
}

// unformedError explains a group 0 from before the formation. Only the formation creates other groups.
func (p *Plan) unformedError() error {
	for _, s := range p.survivors {
		if slices.ContainsFunc(s.Replicas, func(r replicaReport) bool { return r.Group != 0 }) ||
			slices.ContainsFunc(s.Drives, func(d driveReport) bool { return d.Damage != "" }) {
			return fmt.Errorf("the surviving copy of group 0 is from before the cluster formed, but node %s has other metadata: "+
				"keep the data folders, and pass --backup or add a node with a newer copy", s.Name)
		}
	}
	return errors.New("the surviving copy of group 0 is from before the cluster formed, and no other group has survived: " +
		"if the cluster ever served requests, pass --backup; if it never formed, it holds no data, and you can create it again in emptied folders")
}

// lastNumbers returns the highest node and drive numbers that the survivors have heard of.
func (p *Plan) lastNumbers() (node ident.Node, drive ident.Drive) {
	for id := range p.addresses {
		node = max(node, id)
	}
	for _, s := range p.survivors {
		node = max(node, s.Node, s.Recovery.LastNode)
		for _, d := range s.Drives {
			drive = max(drive, d.ID)
		}
		for _, r := range s.Replicas {
			for _, m := range slices.Concat(r.Configs...) {
				node, drive = max(node, m.Node), max(drive, host.ReplicaDrive(m.Replica))
			}
		}
	}
	return node, drive
}

// chooseSource picks the newest state of a group. A backup wins only against replicas that had fallen behind it.
func (p *Plan) chooseSource(id ident.Group) groupPlan {
	g := groupPlan{ID: id, source: cluster.SourceEmpty}
	for _, s := range p.survivors {
		for i := range s.Replicas {
			if r := (heldReplica{&s.Replicas[i], s}); r.Group == id {
				g.held = append(g.held, r)
				g.term, g.index = max(g.term, r.Term), max(g.index, r.LastIndex)
				if r.Unusable == "" && (g.best == nil || r.ahead(g.best.replicaReport)) {
					g.best = &r
				}
			}
		}
	}
	if g.best != nil {
		g.source = cluster.SourceSurvivor
		g.newest = g.best.Newest
		g.spans = g.best.Spans
		if g.hasMajority() {
			g.source = cluster.SourceMajority
		}
	}
	// A group without buckets has nothing to lose. If its record already names the backup, the restore was interrupted.
	refill := len(g.spans) == 0 && (p.restartedAfterBackup(id, cluster.SourceEmpty) || p.restartedAfterBackup(id, cluster.SourceBackup))
	if b := p.self.backup; b != nil && (g.source != cluster.SourceMajority || refill) {
		s, ok := b.groups[id]
		saved := replicaReport{LastTerm: s.Term, LastIndex: s.Index}
		if ok && (refill || g.best == nil || saved.ahead(g.best.replicaReport)) {
			g.source = cluster.SourceBackup
			g.newest = s.Time.UnixMilli()
			g.spans = b.spans[id]
		}
		g.term, g.index = max(g.term, s.Term), max(g.index, s.Index)
	}
	g.term, g.index = g.term+termGap, g.index+indexGap
	return g
}

// restartedAfterBackup reports whether the open recovery has recorded this source for a group of which the backup has buckets.
func (p *Plan) restartedAfterBackup(id ident.Group, source cluster.RecoverySource) bool {
	b := p.self.backup
	return p.open != nil && b != nil && len(b.spans[id]) > 0 && b.groups[id].Time.UnixMilli() < p.open.Began &&
		slices.ContainsFunc(p.open.Groups, func(g cluster.RecoveredGroup) bool { return g.Group == id && g.Source == source })
}

func (g *groupPlan) survives(replica uint64) bool {
	return slices.ContainsFunc(g.held, func(r heldReplica) bool { return r.Replica == replica && r.Unusable == "" && r.SetAside == "" })
}

// hasMajority reports whether the group can elect a leader, whichever of its pending membership changes take effect.
func (g *groupPlan) hasMajority() bool {
	for _, members := range g.best.Configs {
		voters, left := 0, 0
		for _, m := range members {
			if !m.Learner {
				voters++
				if g.survives(m.Replica) {
					left++
				}
			}
		}
		if left <= voters/2 {
			return false
		}
	}
	return true
}

// planGroups chooses each group's source and members, and records the members in group 0.
func (p *Plan) planGroups() error {
	v := p.editor.View()
	var missing []string
	restored := 0
	for _, id := range slices.Sorted(maps.Keys(v.Groups)) {
		g := p.chooseSource(id)
		switch {
		case id == 0:
			g.members = p.configMembers(v)
		case g.source == cluster.SourceMajority && p.keepMembers(&g, v):
		case g.source == cluster.SourceMajority, g.source == cluster.SourceSurvivor:
			g.source = cluster.SourceSurvivor
			g.members = []cluster.Replica{p.editor.NewReplica(host.ReplicaDrive(g.best.Replica))}
		default:
			if g.source == cluster.SourceEmpty && !slices.Contains(p.options.EmptyGroups, id) {
				missing = append(missing, fmt.Sprintf("group %d (buckets: %s)", id, listNames(bucketsOf(v, id))))
			}
			drives := writable(v, p.find(p.self.creds.Node))
			g.members = []cluster.Replica{p.editor.NewReplica(drives[restored%len(drives)])}
			restored++
		}
		p.editor.SetReplicas(id, g.members)
		p.groups = append(p.groups, g)
	}
	if len(missing) > 0 {
		return fmt.Errorf("these metadata groups have no surviving replica:\n%s\n"+
			"pass --backup, or give up their objects with --empty-groups", strings.Join(append(missing, p.damageNotes()...), "\n"))
	}
	return nil
}

// keepMembers lets a group with a majority keep its replicas, and retires the missing ones. It returns false if the group has
// a member that group 0 does not know, which the controller could never remove.
func (p *Plan) keepMembers(g *groupPlan, v *cluster.View) bool {
	members := map[uint64]cluster.Replica{}
	for _, m := range slices.Concat(g.best.Configs...) {
		if !p.editor.Knows(m) {
			return false
		}
		members[m.Replica] = cluster.Replica{ID: m.Replica, Node: m.Node, Drive: host.ReplicaDrive(m.Replica), Learner: m.Learner, Retired: !g.survives(m.Replica)}
	}
	for _, r := range v.Groups[g.ID].Replicas { // the order names the preferred leader
		if m, ok := members[r.ID]; ok {
			g.members = append(g.members, m)
			delete(members, r.ID)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(members)) {
		g.members = append(g.members, members[id])
	}
	return true
}

// configMembers gives every survivor a replica of group 0, so that none can start without knowing of the recovery.
func (p *Plan) configMembers(v *cluster.View) []cluster.Replica {
	var members []cluster.Replica
	voters := cluster.ReplicationFactorAt(v.Format, len(p.survivors), v.Profile)
	for i, s := range p.survivors {
		r := p.editor.NewReplica(writable(v, s)[0])
		r.Learner = i >= voters
		members = append(members, r)
	}
	return members
}

// writable returns a survivor's active drives, or all of them if none is active.
func writable(v *cluster.View, s *survivor) []ident.Drive {
	var all, active []ident.Drive
	for _, d := range s.Drives {
		all = append(all, d.ID)
		if v.Drives[d.ID].State == cluster.DriveActive {
			active = append(active, d.ID)
		}
	}
	if len(active) == 0 {
		return all
	}
	return active
}

func bucketsOf(v *cluster.View, g ident.Group) []string {
	var names []string
	for name, b := range v.Buckets {
		if slices.ContainsFunc(b.Spans, func(s cluster.SpanRef) bool { return s.Group == g }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// mergeOpen keeps what an earlier recovery that is still open has recorded. A group that it restored looks intact by now, but
// still lacks what it lacked then. Began is not kept: the writes since then may be lost too.
func mergeOpen(r, open *cluster.Recovery, groups []groupPlan) {
	r.Lost = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Lost, open.Lost))))
	for _, b := range open.Buckets {
		restored := slices.ContainsFunc(groups, func(g groupPlan) bool {
			return g.source == cluster.SourceBackup && slices.ContainsFunc(g.spans, func(s metadata.Span) bool { return s.Bucket == b.ID })
		})
		if !slices.Contains(r.Buckets, b) && (b.Renamed || !restored) {
			r.Buckets = append(r.Buckets, b)
		}
	}
	for i, g := range r.Groups {
		at := slices.IndexFunc(open.Groups, func(o cluster.RecoveredGroup) bool { return o.Group == g.Group })
		if at < 0 || open.Groups[at].Source == cluster.SourceMajority {
			continue
		}
		switch old := open.Groups[at]; {
		case g.Source == cluster.SourceMajority, g.Source == cluster.SourceSurvivor && (g.Newest == 0 || g.Newest >= old.Newest):
			r.Groups[i] = old
		case old.Source == cluster.SourceEmpty && g.Newest < open.Began: // the backup has what was given up
		default:
			r.Groups[i].Newest = min(g.Newest, old.Newest)
		}
	}
}
