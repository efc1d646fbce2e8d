package host

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// commandWindow is how many applied entries Inspect searches for a group's last command.
const commandWindow = 4096

// Offline is a drive's stores while no host runs on them. Disaster recovery uses it to read replicas and to restart groups
// outside Raft. It is not safe for concurrent use.
type Offline struct {
	stores   *stores
	machines func(ident.Group) StateMachine
}

// OpenOffline opens the stores in cfg.Dir. It uses only Dir, FS, StateMachines and Limits. With readOnly, no file changes and
// the stores must exist. A damaged store is oerr.Corrupt, here or in a later call.
func OpenOffline(cfg Config, readOnly bool) (*Offline, error) {
	cfg.setDefaults()
	cfg.readOnly = readOnly
	s, err := openStores(&cfg, storeHooks{})
	if err != nil {
		return nil, err
	}
	return &Offline{stores: s, machines: cfg.StateMachines}, nil
}

// Close closes the stores, and returns their failure if they have one.
func (o *Offline) Close() error { return o.stores.close() }

// StoredReplica describes a replica as if its whole log were committed.
type StoredReplica struct {
	Group   ident.Group
	Replica uint64
	// Unusable says why the replica's rows cannot be trusted. The fields below are then not set.
	Unusable string
	Term     uint64 // the highest that it has seen
	// LastTerm and LastIndex identify its last entry. They order replicas as a Raft election does.
	LastTerm, LastIndex uint64
	// Configs are the members as of the last entry known to be committed, and after each later change.
	Configs [][]Member
	// LastCommand is the state machine's last entry, or nil if the log no longer has one.
	LastCommand []byte `json:"-"`
}

// Replicas lists the drive's replicas in group order. It sets only Group, Replica and, for a condemned one, Unusable.
func (o *Offline) Replicas() ([]StoredReplica, error) {
	groups, err := o.stores.groups()
	if err != nil {
		return nil, err
	}
	var all []StoredReplica
	for _, g := range slices.Sorted(maps.Keys(groups)) {
		if groups[g].destroyed {
			continue
		}
		r := StoredReplica{Group: g, Replica: groups[g].replica}
		if groups[g].condemned {
			if _, r.Unusable, err = o.stores.log.condemnedFor(g); err != nil {
				return nil, fmt.Errorf("group %d: %w", g, err)
			}
		}
		all = append(all, r)
	}
	return all, o.stores.fs.err()
}

// Inspect completes a description from Replicas, and reads all the replica's rows to verify the checksums. If it is usable, Inspect
// calls visit with the rows that it has after its whole log. After corruption, open the stores again to read other replicas.
func (o *Offline) Inspect(r *StoredReplica, visit func(Reader) error) error {
	if r.Unusable != "" {
		return nil
	}
	err := o.inspect(r, visit)
	return cmp.Or(o.stores.fs.err(), err)
}

func (o *Offline) inspect(r *StoredReplica, visit func(Reader) error) (err error) {
	b := o.stores.state.db.NewIndexedBatch() // never committed
	defer func() { err = errors.Join(err, b.Close()) }()
	if err := o.replay(b, r, true); err != nil || r.Unusable != "" {
		return err
	}
	rows := newReader(b, r.Group)
	defer func() { err = errors.Join(err, rows.release()) }()
	it, err := rows.Iter(nil, nil)
	if err != nil {
		return err
	}
	for it.Next() {
		it.Value()
	}
	if err := o.stores.fs.check(it.Close()); err != nil {
		return err
	}
	return visit(&rows)
}

// ViewCommitted calls visit with the rows of the drive's replica of a group, as of the last entry that
// it knows to be committed. It does not call visit if the drive has no usable replica.
func (o *Offline) ViewCommitted(g ident.Group, visit func(Reader) error) (err error) {
	all, err := o.Replicas()
	at := slices.IndexFunc(all, func(r StoredReplica) bool { return r.Group == g && r.Unusable == "" })
	if err != nil || at < 0 {
		return err
	}
	b := o.stores.state.db.NewIndexedBatch() // never committed
	defer func() { err = errors.Join(err, b.Close()) }()
	if err := o.replay(b, &all[at], false); err != nil || all[at].Unusable != "" {
		return err
	}
	rows := newReader(b, g)
	return errors.Join(visit(&rows), rows.release())
}

// replay applies the entries after the applied index to b, and fills in r. It stops after the commit
// index unless uncommitted is set.
func (o *Offline) replay(b *pebble.Batch, r *StoredReplica, uncommitted bool) error {
	meta, err := o.stores.state.meta(r.Group)
	if err != nil {
		return err
	}
	l, err := o.stores.log.load(r.Group, meta.index)
	if err != nil {
		return err
	}
	if meta.index == 0 {
		r.Unusable = "it has received no data yet"
		return nil
	}
	reset, why := reconcile(l, meta.entryID)
	r.Unusable = why
	if why != "" {
		return nil
	}
	r.Term = l.hs.term
	r.LastTerm = l.last.term
	r.LastIndex = l.last.index
	r.Configs = [][]Member{meta.members}
	if reset {
		return nil // the stored entries belong to an older state
	}
	part := applyPart{t: &applyTask{r: &replica{group: r.Group, sm: o.machines(r.Group)}}, meta: meta}
	first := max(l.trunc.index, meta.index-min(meta.index, commandWindow)) + 1
	err = o.stores.log.scan(r.Group, first, l.last.index+1, func(e *pb.Entry) (bool, error) {
		if !uncommitted && e.GetIndex() > l.hs.commit {
			return true, nil
		}
		if e.GetType() == pb.EntryNormal && len(e.Data) > entryHeader && e.Data[0] == entryCommand {
			r.LastCommand = e.Data[entryHeader:]
		}
		return true, (&applyBatch{b: &lazyBatch{Batch: b}}).addPart(&part, []*pb.Entry{e})
	})
	for _, c := range part.confs {
		if c.index <= l.hs.commit {
			r.Configs = nil
		}
		r.Configs = append(r.Configs, c.members)
	}
	return err
}

// Restart is the new beginning of a group: its log is empty, and everything up to Index counts as committed in Term.
// Both must be above those of every replica that the group has had.
type Restart struct {
	Group       ident.Group
	Replica     uint64 // this drive's new replica
	Term, Index uint64
	Members     []Member
}

// Continue restarts a group with the rows of this drive's replica, after applying its whole log.
func (o *Offline) Continue(to Restart) error {
	return o.restart(to, func(b *pebble.Batch) error {
		r := StoredReplica{Group: to.Group}
		err := o.replay(b, &r, true)
		if err == nil && r.Unusable != "" {
			err = oerr.Errorf("host.continue", oerr.PreconditionFailed, "group %d cannot continue from this replica: %s", to.Group, r.Unusable)
		}
		return err
	})
}

// Replace restarts a group with the rows that fill writes. They are held in memory, and replace the old rows atomically.
func (o *Offline) Replace(to Restart, fill func(ReadWriter) error) error {
	return o.restart(to, func(b *pebble.Batch) error {
		if err := b.DeleteRange(prefix(to.Group, 0), groupEnd(to.Group), nil); err != nil {
			return err
		}
		w := newWriter(&lazyBatch{Batch: b}, to.Group, &heldRows{})
		return errors.Join(fill(w), w.release())
	})
}

// Stage destroys the drive's replica of a group, and stores any number of rows in its place. They belong to no replica until
// Activate is called.
func (o *Offline) Stage(g ident.Group, rows func(add func(key, value []byte) error) error) (err error) {
	if err := o.Destroy(g); err != nil {
		return err
	}
	b := o.stores.state.db.NewBatch()
	defer func() { err = errors.Join(err, b.Close()) }()
	full := prefix(g, stateRow)
	err = rows(func(key, value []byte) error {
		full = append(full[:prefixLen], key...)
		if err := b.Set(full, value, nil); err != nil || b.Len() < maxApplyBatchBytes {
			return err
		}
		defer b.Reset()
		return o.stores.state.commit(b)
	})
	if err != nil {
		return err
	}
	return o.stores.state.commit(b)
}

// Activate restarts a group with the rows from Stage.
func (o *Offline) Activate(to Restart) error {
	return o.restart(to, func(*pebble.Batch) error { return nil })
}

// Destroy removes whatever the drive has of a group.
func (o *Offline) Destroy(g ident.Group) error {
	groups, err := o.stores.groups()
	if err != nil {
		return err
	}
	if id, ok := groups[g]; ok {
		return o.stores.destroy(g, id.replica)
	}
	return o.stores.state.put(g, nil)
}

// restart makes the new rows durable, and then resets the log. After a crash in between, an old replica has the new rows and
// members under its old ID, as if a snapshot had removed it from the group.
func (o *Offline) restart(to Restart, rows func(*pebble.Batch) error) (err error) {
	meta := appliedMeta{entryID: entryID{to.Index, to.Term}, members: slices.Clone(to.Members)}
	slices.SortFunc(meta.members, func(a, b Member) int { return cmp.Compare(a.Replica, b.Replica) })
	b := o.stores.state.db.NewIndexedBatch()
	defer func() { err = errors.Join(err, b.Close()) }()
	if err := rows(b); err != nil {
		return err
	}
	if err := errors.Join(b.Delete(hashCursorKey(to.Group), nil), b.Set(prefix(to.Group, stateMeta), meta.encode(), nil)); err != nil {
		return err
	}
	if err := o.stores.state.commit(b); err != nil {
		return err
	}
	if err := o.stores.state.flush(); err != nil {
		return err
	}
	return o.stores.createLog(to.Group, to.Replica, &meta)
}
