package host

import (
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/oerr"
)

// applyTask is committed entries of one group, or a snapshot to install instead of them.
type applyTask struct {
	r       *replica
	entries []*pb.Entry
	resp    []*pb.Message
	install *stagedSnapshot
	// verified says that the rows are no longer an unverified copy. Such a task has no entries.
	verified bool

	// The applier fills in:
	applied  entryID
	confs    []confApplied
	verifies []hashAt
	err      error // the replica is to be stopped
}

// confApplied is a membership change that was applied.
type confApplied struct {
	cc      *pb.ConfChange
	ctx     confContext
	index   uint64
	members []Member // after it
}

// applyState is how far the applier is, ahead of what the core knows.
type applyState struct {
	meta   appliedMeta
	failed error
}

// applier applies committed entries. One goroutine runs it, so that each group's entries stay in order.
type applier struct {
	state   *stateStore
	metrics *metrics
	hash    func(*hashJob) // takes over the job of a hash check

	prefetch prefetcher
}

// unit is a run of entries that is committed in one batch.
type unit struct {
	t       *applyTask
	entries []*pb.Entry
}

// run applies all tasks. An error means the state store is broken; a replica that failed alone has it in its task.
func (a *applier) run(tasks []*applyTask) error {
	var units []unit
	size := 0
	flush := func() error {
		err := a.commit(units)
		units, size = units[:0], 0
		return err
	}
	for _, t := range tasks {
		if t.install != nil {
			if err := flush(); err != nil {
				return err
			}
			if err := a.install(t); err != nil {
				return err
			}
			continue
		}
		if t.verified {
			if err := a.state.clearCopyMark(t.r.group); err != nil {
				return err
			}
		}
		lo := 0
		for i, e := range t.entries {
			size += len(e.Data) + entryOverhead
			check := len(e.Data) > 0 && e.GetType() == pb.EntryNormal && (e.Data[0] == entryHashCheck || e.Data[0] == entryRangeCheck || e.Data[0] == entryCodeCheck)
			if size < maxApplyBatchBytes && !check {
				continue
			}
			units = append(units, unit{t, t.entries[lo : i+1]})
			lo = i + 1
			if err := flush(); err != nil {
				return err
			}
			if check && t.r.ap.failed == nil {
				if err := a.hashCheck(t.r, e); err != nil {
					return err
				}
			}
		}
		if lo < len(t.entries) {
			units = append(units, unit{t, t.entries[lo:]})
		}
	}
	if err := flush(); err != nil {
		return err
	}
	for _, t := range tasks {
		t.applied = t.r.ap.meta.entryID
		if t.err == nil {
			t.err = t.r.ap.failed
		}
	}
	return nil
}

// hashCheck starts the job for a check entry that was just applied.
func (a *applier) hashCheck(r *replica, e *pb.Entry) error {
	if r.ap.meta.index != e.GetIndex() {
		return nil // it was applied before, and the rows have moved on
	}
	pe, err := parseEntry(e.Data)
	if err == nil {
		a.hash(&hashJob{r: r, index: e.GetIndex(), from: slices.Clone(pe.data), limit: pe.limit, codeOnly: pe.kind == entryCodeCheck,
			rows: a.state.scan(r.group, pe.data)})
	}
	return err
}

func (a *applier) install(t *applyTask) error {
	r := t.r
	if r.ap.failed != nil {
		return nil // a snapshot must not take it past the entry at which it stopped
	}
	r.shared.view.Lock()
	r.shared.gaps.Store(nil)
	err := t.install.ingest(a.state)
	if err == nil {
		r.ap.meta = t.install.meta
		r.shared.applied.Store(r.ap.meta.index)
	}
	r.shared.view.Unlock()
	if err != nil {
		return err
	}
	r.sm.Applied(r.group, r.ap.meta.index) // it may read the new state through View
	return nil
}

// commit applies the units in one batch. A replica whose state machine fails is left out and the rest done again: the
// failed entry's writes must not be seen, and apply is a pure function.
func (a *applier) commit(units []unit) error {
	for len(units) > 0 {
		b := &applyBatch{b: a.state.newBatch()}
		b.held, b.counts = a.prefetch.fetch(a.state.db, units) // anew for each attempt, whose writes change them
		failed, err := b.add(units)
		a.prefetch.observe(b.counts)
		err = a.state.fs.check(err)
		if failed == nil && err == nil {
			err = b.commit(a.state)
		}
		if failed == nil && err == nil {
			a.finish(b)
		}
		if cerr := b.b.Close(); err == nil && cerr != nil {
			err = cerr
		}
		if err != nil {
			return fmt.Errorf("state store: apply: %w", err)
		}
		if failed == nil {
			return nil
		}
		rest := units[:0:0]
		for _, u := range units {
			if u.t.r != failed {
				rest = append(rest, u)
			}
		}
		units = rest
	}
	return nil
}

// applyBatch is one state batch and what becomes true when it is committed.
type applyBatch struct {
	b       *lazyBatch
	parts   []applyPart
	results []applyResult
	held    heldRows
	counts  readCounts
}

type applyPart struct {
	t        *applyTask
	meta     appliedMeta
	gaps     gaps
	confs    []confApplied
	verifies []hashAt
	entries  int
}

type applyResult struct {
	r     *replica
	nonce uint64
	a     Applied
}

// add applies the units' entries to the batch.
func (b *applyBatch) add(units []unit) (failed *replica, err error) {
	for _, u := range units {
		r := u.t.r
		if r.ap.failed != nil {
			continue
		}
		p := applyPart{t: u.t, meta: r.ap.meta}
		if known := r.shared.gaps.Load(); known != nil {
			p.gaps = *known
		}
		if n := len(b.parts); n > 0 && b.parts[n-1].t.r == r {
			p.meta, p.gaps = b.parts[n-1].meta, b.parts[n-1].gaps
		} else {
			for _, q := range b.parts { // another task of the same group earlier in this batch
				if q.t.r == r {
					p.meta, p.gaps = q.meta, q.gaps
				}
			}
		}
		err := b.addPart(&p, u.entries)
		if oerr.Exhausted(err) || pebble.IsCorruptionError(err) { // the store's failure, not the replica's
			return nil, err
		}
		if r.ap.failed = err; err != nil {
			return r, nil
		}
		b.parts = append(b.parts, p)
		if err := b.b.Set(prefix(r.group, stateMeta), p.meta.encode(), nil); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (b *applyBatch) addPart(p *applyPart, entries []*pb.Entry) (err error) {
	r := p.t.r
	w := newWriter(b.b, r.group, &b.held)
	w.gaps = p.gaps
	defer func() {
		p.gaps = w.gaps
		b.counts.add(w.counts)
		if x := recover(); x != nil {
			err = oerr.Errorf("host.apply", oerr.Internal, "group %d: apply panicked: %v", r.group, x)
		}
		if e := w.release(); err == nil {
			err = e
		}
	}()
	for _, e := range entries {
		if e.GetIndex() != p.meta.index+1 {
			if e.GetIndex() <= p.meta.index {
				continue // applied already, before a restart that did not know the commit index
			}
			return oerr.Errorf("host.apply", oerr.Corrupt, "group %d: read entry %d, expected %d", r.group, e.GetIndex(), p.meta.index+1)
		}
		if err := b.entry(p, w, e); err != nil {
			return fmt.Errorf("group %d: apply entry %d: %w", r.group, e.GetIndex(), err)
		}
		p.meta.entryID = entryID{e.GetIndex(), e.GetTerm()}
		p.entries++
	}
	return nil
}

func (b *applyBatch) entry(p *applyPart, w *writer, e *pb.Entry) error {
	r := p.t.r
	if e.GetType() == pb.EntryConfChange {
		cc, ctx, err := parseConfChange(e.Data)
		if err != nil {
			return err
		}
		p.meta.members = changeMembers(p.meta.members, cc, ctx.node)
		p.confs = append(p.confs, confApplied{cc, ctx, e.GetIndex(), p.meta.members})
		b.results = append(b.results, applyResult{r, ctx.nonce, Applied{Index: e.GetIndex()}})
		return nil
	}
	pe, err := parseEntry(e.Data)
	if err != nil {
		return err
	}
	switch pe.kind {
	case entryCommand:
		res, err := r.sm.Apply(w, r.group, e.GetIndex(), pe.data)
		if err != nil {
			return err
		}
		if w.scans > 0 { // or the next command would fail, but only where it is in the same batch
			return errOpenScan
		}
		b.results = append(b.results, applyResult{r, pe.nonce, Applied{Index: e.GetIndex(), Data: res}})
	case entryRangeCheck, entryCodeCheck:
		return b.b.Set(hashCursorKey(r.group), pe.data, nil)
	case entryHashVerify:
		p.verifies = append(p.verifies, hashAt{pe.index, pe.hash})
	}
	return nil
}

// commit makes the batch visible. It is not synced: the log has it all.
func (b *applyBatch) commit(state *stateStore) error {
	if len(b.parts) == 0 {
		return nil
	}
	for i := range b.parts {
		b.parts[i].t.r.shared.gaps.Store(nil)
	}
	if err := state.commit(b.b.Batch); err != nil {
		return err
	}
	for i := len(b.parts) - 1; i >= 0; i-- { // only the gaps of a replica's last part still hold
		b.parts[i].t.r.shared.gaps.CompareAndSwap(nil, new(b.parts[i].gaps))
	}
	return nil
}

// finish tells everybody who waits for the batch.
func (a *applier) finish(b *applyBatch) {
	for i := range b.parts {
		p := &b.parts[i]
		r := p.t.r
		r.ap.meta = p.meta
		p.t.confs = append(p.t.confs, p.confs...)
		p.t.verifies = append(p.t.verifies, p.verifies...)
		r.shared.applied.Store(p.meta.index)
		a.metrics.applied.Add(uint64(p.entries))
	}
	for i := range b.results {
		res := &b.results[i]
		if w := res.r.takeWaiter(res.nonce); w != nil {
			w.done(res.a, nil)
		}
	}
	for i := range b.parts {
		r := b.parts[i].t.r
		r.sm.Applied(r.group, r.ap.meta.index)
	}
}
