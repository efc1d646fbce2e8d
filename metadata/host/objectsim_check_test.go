package host_test

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
)

// facts is what replicas did and what groups were seen to be.
type facts struct {
	effects   map[ident.ID]uint64 // request → index where it took effect
	refused   map[ident.ID]string // request → why it never may
	seq       map[ident.ID]uint64 // bucket → newest sequence number
	lost      map[shardAt]bool    // durable shards that a drive lost
	collected map[ident.ID]bool   // blobs whose shards may have been removed as garbage
	views     []viewFact          // by index
	owner     map[ident.Drive]ident.Node
	origin    map[ident.ID]ident.ID // re-encoded blob → the one that its put wrote
}

// viewFact is what must not go back in group 0.
type viewFact struct {
	index, epoch, spanEpoch uint64
	incs                    []ident.Incarnation // by drive
}

func newFacts() facts {
	return facts{effects: map[ident.ID]uint64{}, refused: map[ident.ID]string{}, seq: map[ident.ID]uint64{}, lost: map[shardAt]bool{},
		collected: map[ident.ID]bool{}, owner: map[ident.Drive]ident.Node{}, origin: map[ident.ID]ident.ID{}}
}

// refuse notes that a request was answered with a definite failure.
func (f *facts) refuse(request ident.ID, why string) { f.refused[request] = why }

// view compares a published view with those before and after it, on whatever node they were seen.
func (f *facts) view(v *cluster.View) error {
	x := viewFact{index: v.Index, epoch: v.Epoch, spanEpoch: v.SpanEpoch}
	for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
		d := v.Drives[id]
		x.incs = append(x.incs, d.Incarnation)
		if n, ok := f.owner[id]; ok && n != d.Node {
			return fmt.Errorf("view %d: drive %d belongs to nodes %d and %d", v.Index, id, n, d.Node)
		}
		f.owner[id] = d.Node
	}
	for i := range v.PGs {
		nodes := map[ident.Node]bool{}
		for _, d := range v.PGs[i].Drives {
			nodes[v.Drives[d].Node] = true
		}
		if live(v, ident.PG(i)) && len(nodes) != v.PGs[i].Profile.N() || v.PGs[i].Epoch > v.Epoch {
			return fmt.Errorf("view %d: placement group %d of epoch %d has its %s shards on %d nodes", v.Index, i, v.PGs[i].Epoch, v.PGs[i].Profile, len(nodes))
		}
	}
	at, found := slices.BinarySearchFunc(f.views, x.index, func(y viewFact, index uint64) int { return int(int64(y.index) - int64(index)) })
	if !found {
		f.views = slices.Insert(f.views, at, x)
	}
	for i := max(at-1, 0); i <= at+1 && i < len(f.views); i++ {
		lo, hi := f.views[i], x
		if lo.index > hi.index {
			lo, hi = hi, lo
		}
		if lo.epoch > hi.epoch || lo.spanEpoch > hi.spanEpoch || len(lo.incs) > len(hi.incs) || lo.index == hi.index && lo.epoch != hi.epoch {
			return fmt.Errorf("map epoch %d.%d at index %d, %d.%d at index %d", lo.epoch, lo.spanEpoch, lo.index, hi.epoch, hi.spanEpoch, hi.index)
		}
		for d := range lo.incs {
			if lo.incs[d] > hi.incs[d] {
				return fmt.Errorf("drive %d: incarnation %d at index %d, %d at index %d", d+1, lo.incs[d], lo.index, hi.incs[d], hi.index)
			}
		}
	}
	return nil
}

// Applied is called once for each entry that some replica applies.
func (l *objects) Applied(g ident.Group, index uint64, data, result []byte) {
	if g != metaGroup {
		return
	}
	cmd, err := metadata.DecodeCommand(data)
	res, rerr := metadata.DecodeResult(result)
	if err != nil || rerr != nil {
		l.w.Failf("entry %d: %v, %v", index, err, rerr)
		return
	}
	if res.Index != l.writes.machineIndex(index) {
		l.did[didDedup]++
		if res.Code != 0 && cmd.CodeOnly {
			l.count(retryExplained)
			if res.Detail == "" {
				l.w.Failf("entry %d: the retry of a refused request got no text", index)
			}
		}
		return
	}
	if l.writes != nil {
		l.followWrites(index, cmd, res)
	}
	if (cmd.Op == metadata.OpPut || cmd.Op == metadata.OpPutPart) && res.Code != 0 && kindOf(res.Code) == oerr.Abandoned {
		l.did[didFenced]++
	}
	if res.Code != 0 || res.Repeated || cmd.Op == metadata.OpRepairDone || cmd.Op == metadata.OpGarbageDone {
		return
	}
	if at, ok := l.seen.effects[cmd.RequestID]; ok {
		l.w.Failf("invariant 6: request %s (op %d) took effect at indexes %d and %d", cmd.RequestID, cmd.Op, at, index)
	}
	if why, ok := l.seen.refused[cmd.RequestID]; ok {
		l.w.Failf("invariant 6: request %s (op %d) took effect at index %d, but was refused: %s", cmd.RequestID, cmd.Op, index, why)
	}
	l.seen.effects[cmd.RequestID] = index
	if l.writes != nil {
		l.followLog(cmd, res)
	}
	if old := l.followVersions(cmd, res); res.Seq != 0 && !old && cmd.Op != metadata.OpAdvanceCursor {
		if last := l.seen.seq[cmd.Bucket]; res.Seq <= last {
			l.w.Failf("invariant 7: sequence number %d at index %d, %d before it", res.Seq, index, last)
		}
		l.seen.seq[cmd.Bucket] = res.Seq
	}
}

// healing is how far a schedule's end is.
type healing struct {
	passes  bool // repair, garbage and orphans are worked off
	checked bool // what was committed was looked at before they were
	moved   bool // all moves and sweeps have ended
	step    int
	held    bool // delayed commands arrive after a pass for orphans only
	rounds  int
}

// heldRounds is how many rounds of healing delayed commands may stay on their way.
const heldRounds = 5

// healSteps are the passes in the order in which they find each other's work.
func (l *objects) healSteps() []func() {
	orphans := func() {
		for _, gw := range l.gateways {
			l.collectOrphans(gw)
		}
	}
	steps := []func(){l.verify, l.repair, orphans, l.collectGarbage, l.repair, l.collectGarbage}
	if l.moves == nil {
		return steps
	}
	misplaced := func() {
		for _, d := range l.disks {
			l.sweep(d, true)
		}
	}
	return slices.Concat([]func(){misplaced}, steps, []func(){orphans, l.collectGarbage})
}

// patience is how many rounds of healing an answer may take before it is lost for sure.
const patience = 3

// Idle ends everything that is under way, then lets the passes run.
func (l *objects) Idle() bool {
	switch l.heal.rounds++; {
	case l.heal.rounds == 1 && l.heal.held:
		for _, gw := range l.gateways {
			l.collectOrphans(gw)
		}
	case l.heal.rounds > heldRounds || !l.heal.held:
		for len(l.mail) > 0 {
			l.deliver()
		}
	}
	for _, c := range slices.Clone(l.calls) {
		switch c.idle++; {
		case !c.waiting:
			c.try()
		case c.idle > patience:
			c.giveUp()
		}
	}
	for _, p := range slices.Clone(l.puts) {
		p.step(true)
	}
	for len(l.late) > 0 {
		l.landOne()
	}
	tasks := l.tasks
	l.tasks = nil
	for _, f := range tasks {
		f()
	}
	for _, j := range slices.Clone(l.jobs) {
		l.runJob(j)
	}
	if l.writes != nil {
		l.releaseUndecided()
	}
	moving := false
	for _, f := range slices.Clone(l.buckets) {
		l.moveOn(f)
		moving = moving || !f.usable()
	}
	if moving || len(l.calls)+len(l.puts)+len(l.tasks)+len(l.mail) > 0 {
		return false
	}
	if !l.heal.checked {
		l.heal.checked = true
		l.guard(l.checkCommitted)
		for _, d := range l.disks {
			d.away = d.away && !l.heal.passes && l.chance(50)
		}
	}
	if l.heal.passes && l.moves != nil {
		if !l.settleMoves() {
			return false
		}
		if !l.heal.moved {
			l.heal.moved = true
			l.guard(l.checkCommitted)
			l.guard(l.checkNoCopyIsLeft)
		}
	}
	steps := l.healSteps()
	if !l.heal.passes || l.heal.step == len(steps) {
		return true
	}
	steps[l.heal.step]()
	l.heal.step++
	return false
}

func (l *objects) guard(check func() error) {
	if err := check(); err != nil {
		l.w.Failf("%v", err)
	}
}

// Check looks at the healed world.
func (l *objects) Check() error {
	for request, why := range l.seen.refused {
		if at, ok := l.seen.effects[request]; ok {
			return fmt.Errorf("invariant 6: request %s took effect at index %d, but was refused: %s", request, at, why)
		}
	}
	if err := l.checkHistory(); err != nil {
		return err
	}
	if err := l.checkLog(); err != nil {
		return err
	}
	if err := l.checkVersions(); err != nil {
		return err
	}
	if !l.heal.passes {
		return nil
	}
	return l.checkRepaired()
}

// answer asks the leader's state.
func (l *objects) answer(q *metadata.Query) (a *metadata.Answer, err error) {
	verr := l.w.View(l.w.Leader(metaGroup), metaGroup, func(r host.Reader) error {
		a, err = metadata.Ask(r, q)
		return nil
	})
	if verr != nil {
		return nil, verr
	}
	return a, err
}

// blobsAndRows reads which blobs are referenced and which shards have repair rows.
func (l *objects) blobsAndRows() (blobs []metadata.BlobRef, rows map[shardAt]*metadata.RepairRow, err error) {
	a, err := l.answer(&metadata.Query{Op: metadata.QueryBlobs})
	if err != nil {
		return nil, nil, err
	}
	r, err := l.answer(&metadata.Query{Op: metadata.QueryRepair})
	if err != nil {
		return nil, nil, err
	}
	if a.Truncated || r.Truncated {
		return nil, nil, fmt.Errorf("more than a page of blobs or repair rows")
	}
	for _, b := range a.Blobs {
		if !live(l.newest, b.Blob.PG) {
			return nil, nil, fmt.Errorf("invariant 8: key %q: blob %s is in retired placement group %d", b.Key, b.Blob.ID, b.Blob.PG)
		}
	}
	rows = map[shardAt]*metadata.RepairRow{}
	lost := int64(0)
	for i := range r.Repairs {
		x := &r.Repairs[i]
		rows[shardAt{x.Blob.ID, x.Index}] = x
		if x.Lost {
			lost++
		}
	}
	c, err := l.answer(&metadata.Query{Op: metadata.QueryRepairCount})
	if err == nil && (c.Lost != lost || c.Pending != int64(len(rows))-lost) {
		err = fmt.Errorf("invariant 8: %d repair rows, %d of them lost; counted are %d pending and %d lost", len(rows), lost, c.Pending, c.Lost)
	}
	return a.Blobs, rows, err
}

// checkCommitted: what the rows call durable is on its drive, unless the drive lost it later; what they call missing has
// a repair row.
func (l *objects) checkCommitted() error {
	blobs, rows, err := l.blobsAndRows()
	if err != nil {
		return err
	}
	for i := range blobs {
		b := &blobs[i]
		good := 0
		for index := range b.Blob.K + b.Blob.M {
			at := shardAt{b.Blob.ID, index}
			row, missing := rows[at], b.Blob.Missing>>index&1 == 1
			switch {
			case missing != (row != nil):
				return fmt.Errorf("invariant 8: key %q: shard %d of blob %s is missing: %t, and has a repair row: %t", b.Key, index, at.blob, missing, row != nil)
			case l.held(&b.Blob, at):
				good++
			case l.seen.lost[at]:
				good++ // counted below by verify
			case !missing:
				return fmt.Errorf("invariant 5: key %q: shard %d of blob %s was acknowledged and is not on drive %d", b.Key, index, at.blob, l.newest.PGs[b.Blob.PG].Drives[index])
			}
		}
		if good < int(b.Blob.K) {
			return fmt.Errorf("invariant 8: key %q: blob %s has %d good shards, %d are needed, and no drive lost one", b.Key, b.Blob.ID, good, b.Blob.K)
		}
	}
	return nil
}

// checkRepaired: after all passes every blob is whole or reported lost, and every shard is referenced.
func (l *objects) checkRepaired() error {
	blobs, rows, err := l.blobsAndRows()
	if err != nil {
		return err
	}
	held := map[shardAt]ident.Drive{}
	for i := range blobs {
		b := &blobs[i]
		good, lost := 0, 0
		for index := range b.Blob.K + b.Blob.M {
			at := shardAt{b.Blob.ID, index}
			held[at] = l.newest.PGs[b.Blob.PG].Drives[index]
			row := rows[at]
			switch ok := l.good(b.Blob.PG, at); {
			case ok:
				good++
			case row == nil:
				return fmt.Errorf("invariant 8: key %q: shard %d of blob %s is bad and has no repair row", b.Key, index, at.blob)
			}
			if row != nil && row.Lost {
				lost++
			}
		}
		n := int(b.Blob.K) + int(b.Blob.M)
		switch {
		case good < int(b.Blob.K) && lost == 0:
			return fmt.Errorf("invariant 8: key %q: blob %s has %d of %d shards and is not reported lost", b.Key, b.Blob.ID, good, n)
		case good >= int(b.Blob.K) && (good < n || bits.OnesCount32(b.Blob.Missing) > 0):
			return fmt.Errorf("invariant 8: key %q: blob %s has %d of %d shards, missing %#x, after repair", b.Key, b.Blob.ID, good, n, b.Blob.Missing)
		}
	}
	for _, d := range l.disks {
		for _, at := range d.list() {
			if held[at] != d.id {
				return fmt.Errorf("invariant 8: drive %d has shard %d of blob %s, key %q, to which nothing refers", d.id, at.index, at.blob, d.shards[at].key)
			}
		}
	}
	g, err := l.answer(&metadata.Query{Op: metadata.QueryGarbage})
	if err == nil && len(g.Garbage) > 0 {
		err = fmt.Errorf("invariant 8: %d garbage rows are left, the first of blob %s", len(g.Garbage), g.Garbage[0].Blob.ID)
	}
	return err
}

// listed reads a bucket's keys at the leader, and checks that each version is whole. A bucket that is gone has none.
func (l *objects) listed(bucket ident.ID) (map[string]string, error) {
	a, err := l.answer(&metadata.Query{Op: metadata.QueryList, Bucket: bucket, Generation: 1, Max: metadata.MaxListKeys})
	if oerr.Is(err, oerr.NoSuchBucket) && l.hist.gone[bucket] {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list bucket %s: %w", bucket, err)
	}
	out := map[string]string{}
	for _, e := range a.Entries {
		out[e.Key] = e.ETag
		got, err := l.answer(&metadata.Query{Op: metadata.QueryGet, Bucket: bucket, Generation: 1, Key: e.Key, WithBody: true})
		if err != nil {
			return nil, fmt.Errorf("invariant 3: key %q is listed: %w", e.Key, err)
		}
		l.whole(got)
	}
	return out, nil
}
