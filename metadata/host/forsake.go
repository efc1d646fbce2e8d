package host

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Forsake gives up drives that are lost for good, in the groups that have no majority without them. cfgs are those of all
// drives that this node has left; no host may be open on them. It returns the groups that it changed.
//
// Only a group of exactly two voters is changed, of which one is here. Nothing was ever committed there without this one, so
// its log has all that was acknowledged; the lost one leaves by an entry in it, in a term that nobody else ever led. It can
// win no election any more: its log ends in an older term. If any group without a majority is another, the error
// (oerr.InvalidArgument) names it and nothing is changed. Each drive's groups are changed by one synced write; where a
// power cut came between two drives, a second call does the rest.
func Forsake(cfgs []Config, lost []ident.Drive) (done []ident.Group, err error) {
	var all []*forsaker
	defer func() {
		for _, f := range all {
			err = errors.Join(err, f.stores.close())
		}
	}()
	saved, refused := map[ident.Group]bool{}, map[ident.Group]string{}
	for _, cfg := range cfgs {
		if err := cfg.Validate(); err != nil {
			return nil, err
		}
		cfg.setDefaults()
		s, err := openStores(&cfg, storeHooks{})
		if err != nil {
			return nil, err
		}
		f := &forsaker{stores: s, lost: lost}
		all = append(all, f)
		if err := f.judgeAll(saved, refused); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(refused, func(g ident.Group, _ string) bool { return saved[g] }) // a learner knows less than a voter
	if len(refused) > 0 {
		var why []string
		for _, g := range slices.Sorted(maps.Keys(refused)) {
			why = append(why, fmt.Sprintf("group %d: %s", g, refused[g]))
		}
		return nil, oerr.Errorf("host.forsake", oerr.InvalidArgument, "nothing was changed, because these could lose what was acknowledged: %s", strings.Join(why, "; "))
	}
	for _, f := range all {
		if _, _, err := f.stores.log.write(f.tasks); err != nil {
			return nil, err
		}
		for _, t := range f.tasks {
			done = append(done, t.r.group)
		}
	}
	slices.Sort(done)
	return done, nil
}

// ReadApplied calls f with what a drive has applied of a group; no host may be open on it. Of a group that the drive does not
// have there are no rows.
func ReadApplied(cfg Config, g ident.Group, f func(Reader) error) (err error) {
	if err := cfg.Validate(); err != nil {
		return err
	}
	cfg.setDefaults()
	s, err := openStores(&cfg, storeHooks{})
	if err != nil {
		return err
	}
	r := newReader(s.state.db, g)
	err = f(&r)
	err = errors.Join(err, r.release())
	return errors.Join(s.close(), err) // the store's failure decides the kind
}

// forsaker looks at one drive's replicas.
type forsaker struct {
	stores *stores
	lost   []ident.Drive
	tasks  []*appendTask // what is to be written
}

func (f *forsaker) gone(replica uint64) bool {
	return slices.Contains(f.lost, ReplicaDrive(replica))
}

func (f *forsaker) judgeAll(saved map[ident.Group]bool, refused map[ident.Group]string) error {
	groups, err := f.stores.groups()
	if err != nil {
		return err
	}
	for _, g := range slices.Sorted(maps.Keys(groups)) {
		if groups[g].destroyed {
			continue
		}
		task, why, err := f.judge(g, groups[g].replica)
		if err == nil && groups[g].condemned {
			_, why, err = f.stores.log.condemnedFor(g)
		}
		switch {
		case err != nil:
			return fmt.Errorf("host: group %d: %w", g, err)
		case why != "":
			refused[g] = why
		case task != nil:
			saved[g] = true
			f.tasks = append(f.tasks, task)
		}
	}
	return nil
}

// judge returns what makes the replica its group's only voter: nil where the group has a majority or this is no member. why is the
// reason not to.
func (f *forsaker) judge(g ident.Group, self uint64) (task *appendTask, why string, err error) {
	l, err := f.stores.log.load(g, 0) // readHistory relies on all entries, so check them all
	if err != nil {
		return nil, "", err
	}
	meta, err := f.stores.state.meta(g)
	if err != nil {
		return nil, "", err
	}
	reset, broken := reconcile(l, meta.entryID)
	h, err := readHistory(l, meta)
	if err != nil {
		return nil, "", err
	}
	voters := votersOf(h.members)
	left := slices.DeleteFunc(slices.Clone(voters), f.gone)
	if !slices.ContainsFunc(h.members, func(m Member) bool { return m.Replica == self }) || len(left) > len(voters)/2 {
		return nil, "", nil
	}
	switch {
	case broken != "":
		return nil, broken, nil
	case !slices.Contains(voters, self):
		return nil, "the replica that is left has no vote and may lack entries", nil
	case len(voters) != 2:
		return nil, fmt.Sprintf("it has %d voters, of which %d are left", len(voters), len(left)), nil
	case slices.ContainsFunc(h.since, func(vs []uint64) bool { return len(vs) > 2 || !slices.Contains(vs, self) }):
		return nil, "its voters had just changed, and the lost one may have entries that are not here", nil
	}
	task = &appendTask{r: &replica{group: g, id: self, log: l}, writeHS: true, sync: true}
	if reset {
		task.reset = &meta.entryID
	}
	term := max(l.hs.term, l.last.term) + 1
	for _, m := range h.members {
		if !f.gone(m.Replica) {
			continue
		}
		cc := &pb.ConfChange{Type: pb.ConfChangeRemoveNode.Enum(), NodeId: new(m.Replica), Context: confContext{node: m.Node}.encode()}
		data, err := proto.Marshal(cc)
		if err != nil {
			return nil, "", err
		}
		task.entries = append(task.entries, &pb.Entry{Type: pb.EntryConfChange.Enum(), Term: new(term),
			Index: new(l.last.index + 1 + uint64(len(task.entries))), Data: data})
	}
	task.hs = hardState{term: term, vote: self, commit: l.last.index + uint64(len(task.entries))}
	return task, "", nil
}

// history is what a log says of its group's members.
type history struct {
	members []Member // after the last entry, applied or not
	// since are the voters under which something may have been committed that the log does not have: those that a leader had
	// when it last said that it had applied all changes before (core.settle), and all later ones. What has left the log was
	// applied and flushed here long ago.
	since [][]uint64
}

func readHistory(l *groupLog, meta appliedMeta) (history, error) {
	type change struct {
		index uint64
		cc    *pb.ConfChange
		node  ident.Node
	}
	var changes []change
	settled, term := uint64(0), l.trunc.term
	err := l.s.scan(l.group, l.trunc.index+1, l.last.index+1, func(e *pb.Entry) (bool, error) {
		if e.GetType() == pb.EntryConfChange {
			cc, ctx, err := parseConfChange(e.Data)
			if err != nil {
				return false, err
			}
			changes = append(changes, change{e.GetIndex(), cc, ctx.node})
		} else if len(e.Data) == 0 && e.GetTerm() == term {
			settled = e.GetIndex()
		}
		term = e.GetTerm()
		return true, nil
	})
	if err != nil {
		return history{}, err
	}
	// Back from the members as of the applied entry to those before the log, then forward over all of it.
	h := history{members: meta.members}
	for _, c := range slices.Backward(changes) {
		undo := &pb.ConfChange{Type: pb.ConfChangeRemoveNode.Enum(), NodeId: c.cc.NodeId}
		if c.cc.GetType() == pb.ConfChangeRemoveNode || c.cc.GetId() == demotionID {
			undo.Type = pb.ConfChangeAddNode.Enum() // it may have had a vote
		}
		if c.index <= meta.index {
			h.members = changeMembers(h.members, undo, c.node)
		}
	}
	h.since = [][]uint64{votersOf(h.members)}
	for _, c := range changes {
		h.members = changeMembers(h.members, c.cc, c.node)
		if c.index < settled {
			h.since = nil
		}
		h.since = append(h.since, votersOf(h.members))
	}
	return h, nil
}

func votersOf(members []Member) []uint64 {
	var out []uint64
	for _, m := range members {
		if !m.Learner {
			out = append(out, m.Replica)
		}
	}
	return out
}
