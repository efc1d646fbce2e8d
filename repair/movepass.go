package repair

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	// A step ends with the page that fills a batch. Pages may hold few of the wanted blobs, so the
	// number of pages doubles up to this.
	maxStepPages = 16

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

// movePass is one scan of a metadata group for some moves of one class to one node.
type movePass struct {
	g            *groupMover
	class        int32
	recovery     recoveryState // when the pass began
	began        time.Time
	passPosition // the cursor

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
		for retry.Pause(ctx, moveInterval) {
			if class, _ := p.g.due(p.g.w.deps.Source.View()); class < p.class || class == classNone {
				cancel(errInterrupted)
			}
		}
	})
	line := &pipeline{pass: p, ended: make(chan *moveStep, p.g.w.window()), senders: &wg}
	for pages, at := 1, p.passPosition; at.phase != phaseFinish; pages = min(2*pages, maxStepPages) {
		var err error
		if at, err = p.step(ctx, line, at, pages); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return nil
}

// step sends the shards of the rows after a position, and returns the position after those rows.
func (p *movePass) step(ctx context.Context, line *pipeline, at passPosition, pages int) (passPosition, error) {
	if err := p.awaitTurn(ctx); err != nil {
		return at, err
	}
	shards, end, err := p.read(ctx, at, pages)
	if err == nil && at.phase == phaseGarbage {
		shards, err = p.dropGarbage(ctx, shards)
	}
	if err == nil {
		err = line.send(ctx, shards, end)
	}
	if err == nil && end.phase != at.phase { // phases must not overlap
		err = line.wait(ctx, 0)
	}
	return end, err
}

// advance moves the cursor past a step, and saves it.
func (p *movePass) advance(step *moveStep) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if recoveryOf(p.g.w.deps.Source.View()) != p.recovery || len(p.mu.moves) == 0 {
		return errInterrupted // the saved cursor stays
	}
	p.passPosition = step.end
	for id, m := range p.mu.moves {
		if m.failed == "" && m.done.before(step.end) {
			m.done = step.end
			m.bytes += step.bytes[id]
		}
	}
	p.saveLocked()
	return nil
}

// awaitTurn waits while the pass is outranked.
func (p *movePass) awaitTurn(ctx context.Context) error {
	for ctx.Err() == nil && p.g.outranked(p.class) {
		retry.Pause(ctx, moveInterval)
	}
	return ctx.Err()
}

// read returns the shards of the pass's moves in the next rows, and the position after those rows.
func (p *movePass) read(ctx context.Context, at passPosition, pages int) (shards []moveShard, end passPosition, err error) {
	byPG, done := map[ident.PG][]moveID{}, map[moveID]passPosition{}
	p.mu.Lock()
	for id, m := range p.mu.moves {
		byPG[id.PG] = append(byPG[id.PG], id)
		done[id] = m.done
	}
	p.mu.Unlock()
	pgs := slices.Sorted(maps.Keys(byPG))
	for next := at.after; pages > 0 && len(shards) < maxBatchShards; pages-- {
		began := time.Now()
		q := blobsQuery(p.g.w.deps.Source.View(), pgs, next, metadata.MaxListKeys)
		if at.phase == phaseGarbage { // these rows need no lookup, and do not grow with the stored data
			q.Op, q.PGs = metadata.QueryGarbage, nil
			q.Max = metadata.MaxGarbageRows
		}
		a, err := p.g.w.groupQuery(ctx, p.g.group, q)
		if err != nil {
			return nil, at, err
		}
		for _, row := range a.Garbage {
			if row.Blob.K > 0 { // garbage collection looks on every drive for a blob whose placement is unknown
				a.Blobs = append(a.Blobs, metadata.BlobRef{Blob: row.Blob, Bucket: row.Bucket, Key: row.Key})
			}
		}
		next = nextPage(a)
		end = passPosition{at.phase, next}
		if len(next) == 0 {
			end.phase++
		}
		for i := range a.Blobs {
			for _, id := range byPG[a.Blobs[i].Blob.PG] {
				if int(id.Slot) < len(a.Blobs[i].Blob.Digests) && done[id].before(end) {
					shards = append(shards, moveShard{BlobRef: a.Blobs[i], slot: id.Slot, epoch: id.Epoch, garbage: at.phase == phaseGarbage})
				}
			}
		}
		if len(next) == 0 {
			break
		}
		retry.Pause(ctx, p.g.w.pacer.scanPause(time.Since(began)))
	}
	return shards, end, nil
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
