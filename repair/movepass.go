package repair

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/readlease"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/shard"
)

const (
	// The cursor advances once for each step, so the rows in a step adapt until it takes about moveStepTime.
	firstStepRows = 256
	minStepRows   = 16
	maxStepRows   = 16 * metadata.MaxListKeys
	maxStepShards = 2048 // a step ends with the page that reaches this
	moveStepTime  = 10 * time.Second

	moveTries      = 3                // for one shard in one pass
	moveRetryDelay = time.Second      // between those tries
	moveBusyWait   = time.Minute      // for another writer of a shard; more for a large one
	maxMoveCall    = 10 * time.Minute // wire allows no longer deadline
)

// The phases of a pass, in order. Garbage comes after the blobs, so a blob that is deleted meanwhile is seen in one of them.
const (
	phaseBlobs = iota
	phaseGarbage
	phaseFinish
)

// passPosition is a place between two rows of a scan. The zero value is the start.
type passPosition struct {
	phase int
	after []byte // a row key. Rows are scanned in key order
}

func (a passPosition) before(b passPosition) bool {
	return cmp.Or(cmp.Compare(a.phase, b.phase), slices.Compare(a.after, b.after)) < 0
}

// resumePoint is where a move goes on after it has left a pass. All of its earlier shards were handled.
type resumePoint struct {
	passPosition
	bytes    int64 // of those shards
	recovery recoveryState
	unclean  map[ident.Drive]bool // shared with that pass, so only a later pass may read it
}

// movePass is one scan of a metadata group for some moves of one class.
type movePass struct {
	g        *groupMover
	class    int32
	recovery recoveryState // when the pass began
	began    time.Time
	passPosition
	rows int // in the next step

	mu struct {
		sync.Mutex
		moves   map[moveID]*passMove
		unclean map[ident.Drive]bool // sources that may still have old copies
	}
}

// passMove is a move's state in a pass.
type passMove struct {
	done   passPosition // its shards are handled up to here. An earlier pass may have come further than this one
	bytes  int64        // of those shards
	failed string       // why a shard could not be moved. The others are still tried, but the move cannot finish
}

// savedPass is the Cursor.State of a pass. The position holds only for these moves: all of their earlier shards were handled.
type savedPass struct {
	Phase    int           `json:"phase"`
	Moves    [][4]uint64   `json:"moves"` // PG, slot, epoch and bytes handled
	Unclean  []ident.Drive `json:"unclean,omitempty"`
	Recovery recoveryState `json:"recovery,omitzero"`
}

// recoveryState identifies the latest disaster recovery. A position holds only while it stays the same, because a recovery can
// bring back rows that an earlier pass did not see.
type recoveryState struct {
	Began int64 `json:"began"`
	Open  bool  `json:"open"`
}

func recoveryOf(v *cluster.View) recoveryState {
	state := recoveryState{Open: v.Recovering()}
	if v.Recovery != nil {
		state.Began = v.Recovery.Began
	}
	return state
}

// newPass resumes the saved pass of a class for those of its moves that are still due. If there are none, it takes all
// due moves and starts at the earliest position that one of them needs.
func (g *groupMover) newPass(v *cluster.View, class int32, due []moveID) *movePass {
	p := &movePass{g: g, class: class, recovery: recoveryOf(v), began: time.Now(), rows: firstStepRows}
	p.mu.moves, p.mu.unclean = map[moveID]*passMove{}, map[ident.Drive]bool{}
	var saved savedPass
	c := g.w.deps.Cursors.Load(p.name())
	if json.Unmarshal(c.State, &saved) == nil && saved.Recovery == p.recovery && saved.Phase >= phaseBlobs && saved.Phase <= phaseFinish {
		handled := map[moveID]int64{}
		for _, m := range saved.Moves {
			handled[moveID{PG: ident.PG(m[0]), Slot: uint8(m[1]), Epoch: m[2]}] = int64(m[3])
		}
		for _, id := range due {
			if bytes, ok := handled[id]; ok {
				p.mu.moves[id] = &passMove{done: passPosition{saved.Phase, c.After}, bytes: bytes}
			}
		}
	}
	if len(p.mu.moves) > 0 {
		p.markUnclean(saved.Unclean)
	} else {
		for _, id := range due[:min(len(due), maxPassMoves)] {
			p.mu.moves[id] = &passMove{}
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	p.phase = phaseFinish
	for id, m := range p.mu.moves {
		if r, ok := g.mu.resume[id]; ok && r.recovery == p.recovery {
			maps.Copy(p.mu.unclean, r.unclean)
			if m.done.before(r.passPosition) {
				m.done, m.bytes = r.passPosition, r.bytes
			}
		}
		if m.done.before(p.passPosition) {
			p.passPosition = m.done
		}
		g.mu.handled[id] = m.bytes
	}
	return p
}

func (p *movePass) name() string { return fmt.Sprintf("move/%d/%d", p.g.group, p.class) }

// save stores the cursor. It runs between steps.
func (p *movePass) save() {
	saved := savedPass{Phase: p.phase, Unclean: slices.Sorted(maps.Keys(p.mu.unclean)), Recovery: p.recovery}
	p.g.mu.Lock()
	for id, m := range p.mu.moves {
		if m.failed != "" {
			continue
		}
		if m.done.before(p.passPosition) {
			m.done, m.bytes = p.passPosition, p.g.mu.handled[id]
		}
		saved.Moves = append(saved.Moves, [4]uint64{uint64(id.PG), uint64(id.Slot), id.Epoch, uint64(m.bytes)})
	}
	p.g.mu.Unlock()
	var c Cursor
	if state, err := json.Marshal(saved); err == nil && len(saved.Moves) > 0 {
		c = Cursor{After: p.after, Began: p.began, State: state}
	}
	p.g.w.deps.Cursors.Save(p.name(), c)
}

// errInterrupted ends a step whose pass must give way. The step is repeated when the pass resumes.
var errInterrupted = errors.New("the pass was interrupted")

// run scans to the end and finishes the moves that had no failure. It returns early, with its cursor saved, on a pause
// or when a more urgent move is due.
func (p *movePass) run(ctx context.Context) error {
	err := p.scan(ctx)
	for id, m := range p.mu.moves {
		if m.failed != "" {
			p.drop(id, m.failed)
		}
	}
	if err == nil {
		return p.finish(ctx)
	}
	if errors.Is(err, errInterrupted) {
		return nil
	}
	return err
}

func (p *movePass) scan(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(nil)
	wg.Go(func() {
		for sleep(ctx, moveInterval) {
			if class, _ := p.g.due(p.g.w.deps.Source.View()); class < p.class || class == classNone {
				cancel(errInterrupted)
			}
		}
	})
	for p.phase != phaseFinish {
		if err := p.step(ctx); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		p.save()
	}
	return nil
}

// step handles the rows after the cursor and advances it.
func (p *movePass) step(ctx context.Context) error {
	if err := p.awaitTurn(ctx); err != nil {
		return err
	}
	began := time.Now()
	shards, next, err := p.read(ctx)
	if err == nil && p.phase == phaseGarbage {
		shards, err = p.dropGarbage(ctx, shards)
	}
	if err != nil {
		return err
	}
	v, byNode := p.g.w.deps.Source.View(), map[ident.Node][]moveShard{}
	for _, s := range shards {
		if _, target := findMove(v, s.move()); target != nil {
			byNode[target.Node] = append(byNode[target.Node], s)
		} else {
			p.drop(s.move(), "")
		}
	}
	var wg sync.WaitGroup
	for node, list := range byNode {
		wg.Go(func() { p.sendAll(ctx, node, list) })
	}
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	if recoveryOf(p.g.w.deps.Source.View()) != p.recovery || len(p.mu.moves) == 0 {
		return errInterrupted // the saved cursor stays
	}
	if p.after = next; len(next) == 0 {
		p.phase++
	}
	switch took := time.Since(began); {
	case took < moveStepTime/2:
		p.rows = min(2*p.rows, maxStepRows)
	case took > 2*moveStepTime:
		p.rows = max(int(time.Duration(p.rows)*moveStepTime/took), minStepRows)
	}
	return nil
}

// awaitTurn waits while another group on this node works on less redundant data.
func (p *movePass) awaitTurn(ctx context.Context) error {
	for ctx.Err() == nil && p.g.outranked(p.class) {
		sleep(ctx, moveInterval)
	}
	return ctx.Err()
}

// read returns the shards of the pass's moves in the next rows, and the position after those rows.
func (p *movePass) read(ctx context.Context) (shards []moveShard, next []byte, err error) {
	byPG := map[ident.PG][]moveID{}
	for id := range p.mu.moves {
		byPG[id.PG] = append(byPG[id.PG], id)
	}
	op := metadata.QueryBlobs
	if p.phase == phaseGarbage {
		op = metadata.QueryGarbage
	}
	next = p.after
	for left := p.rows; left > 0 && len(shards) < maxStepShards; left -= metadata.MaxListKeys {
		began := time.Now()
		a, err := p.g.w.groupQuery(ctx, p.g.group, &metadata.Query{Op: op, After: string(next), Max: min(left, metadata.MaxListKeys)})
		if err != nil {
			return nil, nil, err
		}
		for _, row := range a.Garbage {
			if row.Blob.K > 0 { // garbage collection looks on every drive for a blob whose placement is unknown
				a.Blobs = append(a.Blobs, metadata.BlobRef{Blob: row.Blob, Bucket: row.Bucket, Key: row.Key})
			}
		}
		next = nextPage(a)
		end := passPosition{p.phase, next}
		if len(next) == 0 {
			end.phase++
		}
		for i := range a.Blobs {
			for _, id := range byPG[a.Blobs[i].Blob.PG] {
				if int(id.Slot) < len(a.Blobs[i].Blob.Digests) && p.mu.moves[id].done.before(end) {
					shards = append(shards, moveShard{BlobRef: a.Blobs[i], slot: id.Slot, epoch: id.Epoch, garbage: p.phase == phaseGarbage})
				}
			}
		}
		if len(next) == 0 {
			break
		}
		sleep(ctx, p.g.throttle.scanPause(time.Since(began)))
	}
	return shards, next, nil
}

// dropGarbage deletes the old copies of deleted blobs, because garbage collection forgets a source when its move ends.
// It returns the shards that may have a reader. Those move like any other, so that the read can finish.
func (p *movePass) dropGarbage(ctx context.Context, shards []moveShard) (read []moveShard, err error) {
	w := p.g.w
	for part := range slices.Chunk(shards, min(readlease.MaxBlobs, deleteBurst)) {
		blobs := make([]readlease.Blob, len(part))
		for i := range part {
			blobs[i] = readlease.Blob{ID: part[i].Blob.ID, KeyHash: readlease.HashKey(part[i].Key)}
		}
		leased, cover := w.leased(ctx, blobs)
		// A node that has just fallen silent soon answers or counts as dead. That is cheaper than moving all garbage.
		for began := time.Now(); cover == coverageNone && time.Since(began) < 2*silenceLimit && sleep(ctx, moveRetryDelay); {
			leased, cover = w.leased(ctx, blobs)
		}
		v, err := w.syncView(ctx)
		if err != nil {
			return nil, err
		}
		var unread []*moveShard
		for i := range part {
			abandoned := part[i].Blob.Digests[part[i].slot] == 0 // never committed, so never read
			if !abandoned && (leased[i] || cover != coverageAll) {
				read = append(read, part[i])
			} else {
				unread = append(unread, &part[i])
			}
		}
		dctx, cancel := context.WithTimeout(ctx, deleteTimeout)
		unclean, _ := w.deleteOldCopies(dctx, v, unread)
		cancel()
		p.markUnclean(unclean)
	}
	return read, nil
}

// sendAll has a node handle its shards of a step, one batch at a time. Unless ctx ends, each shard is handled in the
// end, or its move has failed.
func (p *movePass) sendAll(ctx context.Context, node ident.Node, queue []moveShard) {
	for p.awaitTurn(ctx) == nil {
		if queue = p.stillWanted(queue); len(queue) == 0 {
			return
		}
		batch := queue[:min(len(queue), maxBatchShards)]
		began := time.Now()
		reply := p.call(ctx, node, batch)
		slow := time.Since(began) >= callTimeout // another refusal would hold up the step as long
		if ctx.Err() != nil {
			return
		}
		p.markUnclean(reply.Unclean)
		p.reportLost(ctx, batch, reply.Results)
		var again []moveShard
		var delay time.Duration
		for i, r := range reply.Results {
			s := &batch[i]
			if r.State == shardMoved || r.State == shardLost {
				p.noteHandled(s)
				continue
			}
			if r.State != shardLater {
				delay = moveRetryDelay
				s.countTry(r.State)
			}
			switch {
			case s.tries < moveTries && (r.State != shardRefused || !slow):
				again = append(again, *s)
			case r.State == shardRefused:
				p.dropTarget(s.move(), cmp.Or(r.Why, "the target refused the move"))
			case s.garbage: // its other shards may be collected already, and its row may wait for this move
				for _, d := range sourcesOf(p.g.w.deps.Source.View(), s.move()) {
					p.markUnclean([]ident.Drive{d.ID})
				}
			default:
				p.fail(s.move(), r.Why)
			}
		}
		// Shards that failed go last, so the delay is spent only when nothing else is left.
		if queue = append(queue[len(batch):], again...); len(queue) == len(again) && len(again) > 0 {
			sleep(ctx, delay)
		}
	}
}

// countTry counts a failed try. Waiting for another writer does not count at first: it is making the same shard.
func (s *moveShard) countTry(state shardState) {
	if state == shardBusy && s.busy.IsZero() {
		s.busy = time.Now()
	}
	if state != shardBusy || time.Since(s.busy) > min(byLength(moveBusyWait, s.length()), maxMoveCall) {
		s.tries++
	}
}

// stillWanted drops the moves that have ended or may not run, and returns the shards of the others.
func (p *movePass) stillWanted(queue []moveShard) []moveShard {
	v := p.g.w.deps.Source.View()
	return slices.DeleteFunc(queue, func(s moveShard) bool {
		if !runnable(v, s.move()) {
			p.drop(s.move(), "")
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		m := p.mu.moves[s.move()]
		return m == nil || m.failed != "" && (s.tries > 0 || !s.busy.IsZero()) // retries cannot save a move that has failed
	})
}

// call sends one batch and returns a result for each shard. It gives up as soon as the node is believed dead.
func (p *movePass) call(ctx context.Context, node ident.Node, batch []moveShard) moveReply {
	w, bytes := p.g.w, int64(0)
	for i := range batch {
		bytes += batch[i].length()
	}
	ctx, cancel := context.WithTimeout(ctx, min(byLength(rebuildTimeout, bytes), maxMoveCall))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ctx.Err() == nil && w.deps.Alive(node) {
			sleep(ctx, moveInterval)
		}
		cancel()
	})
	var reply moveReply
	raw, err := w.deps.Peers.Call(ctx, node, wire.MethodMoveShards, encodeMoveRequest(p.g.group, batch))
	if err == nil {
		reply, err = decodeMoveReply(raw, len(batch))
	}
	if err != nil {
		why := fmt.Sprintf("node %d does not take shards: %v", node, err)
		if !w.deps.Alive(node) {
			why = fmt.Sprintf("node %d is down", node)
		}
		reply = moveReply{Results: slices.Repeat([]shardResult{{State: shardRefused, Why: why}}, len(batch))}
	}
	return reply
}

// reportLost makes repair rows for the shards that cannot be rebuilt, so that their moves can end. A shard whose row
// could not be written has failed.
func (p *movePass) reportLost(ctx context.Context, batch []moveShard, results []shardResult) {
	byBucket := map[ident.ID][]metadata.Report{}
	for i := range batch {
		if s := &batch[i]; results[i].State == shardLost && !s.garbage {
			byBucket[s.Bucket] = append(byBucket[s.Bucket], metadata.Report{Key: s.Key, Version: s.Version, Blob: s.Blob.ID, Index: s.slot})
		}
	}
	for bucket, reports := range byBucket {
		err := p.g.w.Report(ctx, bucket, reports)
		for i := range batch {
			if err != nil && batch[i].Bucket == bucket && results[i].State == shardLost {
				results[i] = shardResult{State: shardFailed, Why: "cannot record a lost shard: " + err.Error()}
			}
		}
	}
}

func (p *movePass) noteHandled(s *moveShard) {
	if s.garbage {
		return
	}
	p.g.rate.total.Add(s.length())
	p.g.mu.Lock()
	defer p.g.mu.Unlock()
	p.g.mu.handled[s.move()] += s.length()
}

func (p *movePass) markUnclean(drives []ident.Drive) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range drives {
		p.mu.unclean[id] = true
	}
}

// fail notes that a move cannot finish in this pass.
func (p *movePass) fail(id moveID, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.mu.moves[id]; m != nil {
		m.failed = cmp.Or(m.failed, why, "a shard could not be moved")
	}
}

// drop takes a move out of the pass, and remembers how far it came. With a reason, the move also backs off.
func (p *movePass) drop(id moveID, why string) {
	p.mu.Lock()
	m := p.mu.moves[id]
	delete(p.mu.moves, id)
	p.mu.Unlock()
	if m == nil {
		return
	}
	p.g.mu.Lock()
	p.g.mu.resume[id] = resumePoint{passPosition: m.done, bytes: m.bytes, recovery: p.recovery, unclean: p.mu.unclean}
	p.g.mu.Unlock()
	if why != "" {
		p.g.backOff(id, why, time.Since(p.began))
	}
}

// dropTarget drops a move that its target has refused, and the other moves to that drive.
func (p *movePass) dropTarget(id moveID, why string) {
	v := p.g.w.deps.Source.View()
	p.mu.Lock()
	var moves []moveID
	if p.mu.moves[id] != nil && runnable(v, id) { // a changed move says nothing about the drive
		moves = slices.Collect(maps.Keys(p.mu.moves))
	}
	p.mu.Unlock()
	p.drop(id, why)
	_, refused := findMove(v, id)
	for _, other := range moves {
		if _, target := findMove(v, other); target == refused {
			p.drop(other, why)
		}
	}
}

// finish records the moves that are left in the pass as done.
func (p *movePass) finish(ctx context.Context) error {
	unclean := slices.Sorted(maps.Keys(p.mu.unclean))
	for ids := range slices.Chunk(slices.Collect(maps.Keys(p.mu.moves)), cluster.MaxMovesPerCommand) {
		if err := p.g.w.finishMoves(ctx, p.g.group, ids, unclean); err != nil {
			return err
		}
		p.g.noteFinished(ids)
	}
	p.g.w.deps.Cursors.Save(p.name(), Cursor{})
	return nil
}

// finishMoves ends a group's part of some moves, and asks for a sweep of some drives.
func (w *Worker) finishMoves(ctx context.Context, group ident.Group, moves []moveID, sweep []ident.Drive) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := w.deps.Source.Exec(ctx, &cluster.Command{Op: cluster.OpFinishMoves, Group: group, Finished: moves, DriveIDs: sweep})
	return oerr.Wrap("repair.move", err)
}

// deleteOldCopies deletes shards on the sources that their moves have in v. It returns the drives that may still have
// one, and whether a drive refused v as too old. It does not wait for a drive that is known to be dead.
func (w *Worker) deleteOldCopies(ctx context.Context, v *cluster.View, shards []*moveShard) (unclean []ident.Drive, stale bool) {
	byDrive := map[*cluster.Drive][]shard.Ref{}
	for _, s := range shards {
		for _, d := range sourcesOf(v, s.move()) {
			byDrive[d] = append(byDrive[d], shard.Ref{Drive: d.ID, Incarnation: d.Incarnation, Epoch: v.Epoch, Blob: s.Blob.ID, Index: s.slot})
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for d, refs := range byDrive {
		wg.Go(func() {
			err := errNotDeleted
			if !v.Recovering() && d.State == cluster.DriveActive && w.deps.Alive(d.Node) && w.removals.admit(d.ID) {
				ep, _ := w.deps.Dialer.Endpoint(d.Node, 0)
				err = cmp.Or(ep.Delete(ctx, refs)...)
				w.removals.note(d.ID, err)
			}
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				unclean, stale = append(unclean, d.ID), stale || oerr.Is(err, oerr.StaleEpoch)
			}
		})
	}
	wg.Wait()
	return unclean, stale
}

var errNotDeleted = errors.New("the drive cannot delete now")

// sourcesOf returns the sources of a move that are neither removed nor given up in a recovery.
func sourcesOf(v *cluster.View, id moveID) (sources []*cluster.Drive) {
	if m, _ := findMove(v, id); m != nil {
		for _, source := range m.Sources {
			if d := v.Drives[source]; d.State != cluster.DriveRemoved && !v.GivenUp(d) {
				sources = append(sources, d)
			}
		}
	}
	return sources
}
