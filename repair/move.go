package repair

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/metadata"
)

const (
	moveInterval = 250 * time.Millisecond // between two looks at a map that has moves
	maxPassMoves = 16 << 10               // moves in one pass; it bounds the saved cursor
)

// mover carries out the moves in the map (docs/protocols.md, "Moves"). The leader of each metadata group chooses moves
// (this file), scans its blobs for them (movepass.go) from a saved position (movecursor.go), and sends the shards to their
// targets (movestep.go, movesend.go). The target node copies them (movetarget.go) at the pace of pacer.go. movedelete.go
// deletes old copies, movewire.go has the messages, and moveprogress.go and movecount.go report progress.
type mover struct {
	w        *Worker
	groups   scanners[groupTarget, *groupMover]
	counters scanners[ident.Group, *counter]
	fences   fences
	rate     rateMeter
	recount  chan struct{}   // asks for a round now, to start the counters
	stopped  context.Context // ends with run; bounds the work that must outlive a request
	stop     context.CancelFunc

	retirers     scanners[retireID, *retirer]
	reencodeRoom *semaphore.Weighted // Config.ReencodeBytes
	reencodeRate rateMeter
	reencoded    atomic.Int64 // bytes, since the map last had no retirement

	windows  map[ident.Node]*semaphore.Weighted // of the targets since the map last had no move; run owns the map
	planning singleflight.Group                 // by metadata group
	rowRate  rateMeter                          // of repair rows that have landed
}

func newMover(w *Worker) *mover {
	m := &mover{w: w, recount: make(chan struct{}, 1),
		reencodeRoom: semaphore.NewWeighted(w.cfg.ReencodeBytes)}
	m.stopped, m.stop = context.WithCancel(context.Background())
	m.windows = map[ident.Node]*semaphore.Weighted{}
	m.rowRate.window = estimateWindow
	return m
}

// ServeMoves registers the internode handlers of moves and repairs.
func (w *Worker) ServeMoves(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodMoveShards, wire.RoleNode, renewable(w.mover.stopped, w.mover.serveShards))
	handle(wire.MethodRepairShards, wire.RoleNode, renewable(w.mover.stopped, w.serveRows))
	handle(wire.MethodMoveProgress, wire.RoleNode, w.mover.serveProgress)
	handle(wire.MethodReencode, wire.RoleNode, renewable(w.mover.stopped, w.mover.serveReencode))
}

func (m *mover) run(ctx context.Context) {
	defer m.counters.wait()
	defer m.groups.wait()
	defer m.retirers.wait()
	defer m.stop()
	if m.w.deps.Peers == nil {
		return
	}
	m.w.loop(ctx, m.recount, func(ctx context.Context) time.Duration {
		leads := m.w.deps.Leads()
		m.groups.update(ctx, m.groupTargets(leads), m.newGroup)
		m.groups.each(func(g *groupMover) { g.ownRate.sample(time.Now()) })
		m.rowRate.sample(time.Now())
		m.counters.update(ctx, leads, m.newCounter)
		m.rate.sample(time.Now())
		m.reencodeRate.sample(time.Now())
		v := m.w.deps.Source.View()
		m.retirers.update(ctx, unreported(v, leads), m.newRetirer)
		if len(v.Retirements) > 0 {
			return moveInterval
		}
		m.reencoded.Store(0)
		if !hasMoves(v) {
			return roundInterval
		}
		return moveInterval
	})
}

// moveID names a move. A slot that moves again, or whose target is replaced, has a new epoch.
type moveID = cluster.FinishedMove

// findMove returns a move and its target, or nil if the move is not in v.
func findMove(v *cluster.View, id moveID) (*cluster.Move, *cluster.Drive) {
	if int(id.PG) >= len(v.PGs) {
		return nil, nil
	}
	pg := &v.PGs[id.PG]
	if m := pg.Move(id.Slot); m != nil && m.Epoch == id.Epoch {
		return m, v.Drives[pg.Drives[id.Slot]]
	}
	return nil, nil
}

// runnable reports whether v has the move and lets it run.
func runnable(v *cluster.View, id moveID) bool {
	m, target := findMove(v, id)
	return m != nil && !target.Failed() && (!v.Paused() || v.Urgent(&v.PGs[id.PG], m))
}

// eachMove calls f for every move in v.
func eachMove(v *cluster.View, f func(moveID, *cluster.PG, *cluster.Move)) {
	for i := range v.PGs {
		pg := &v.PGs[i]
		for j := range pg.Moves {
			m := &pg.Moves[j]
			f(moveID{PG: pg.ID, Slot: m.Slot, Epoch: m.Epoch}, pg, m)
		}
	}
}

// The class of a move is the number of further shards that its PG can lose. A lower class runs first.
const (
	classIntact = metadata.MaxShards // the PG has lost none
	classNone   = math.MaxInt32      // there is nothing to do
)

// failedSlots has a bit for each slot of which a holder has failed.
func failedSlots(v *cluster.View, pg *cluster.PG) (slots uint32) {
	for slot := range pg.Drives {
		if slices.ContainsFunc(pg.Holders(uint8(slot)), func(id ident.Drive) bool { return v.Drives[id].Failed() }) {
			slots |= 1 << slot
		}
	}
	return slots
}

func classOf(v *cluster.View, pg *cluster.PG) int32 {
	lost := bits.OnesCount32(failedSlots(v, pg))
	if lost == 0 {
		return classIntact
	}
	return int32(max(int(pg.Profile.M)-lost, 0))
}

// groupTarget names a groupMover.
type groupTarget struct {
	group ident.Group
	node  ident.Node
}

func targetNode(v *cluster.View, pg *cluster.PG, m *cluster.Move) ident.Node {
	return v.Drives[pg.Drives[m.Slot]].Node
}

// groupTargets lists the groupMovers that are needed. One that has finished stays until all moves
// have, because its bytes are part of the progress.
func (m *mover) groupTargets(leads []ident.Group) (all []groupTarget) {
	v := m.w.deps.Source.View()
	if !hasMoves(v) {
		clear(m.windows)
	}
	eachMove(v, func(_ moveID, pg *cluster.PG, move *cluster.Move) {
		if node := targetNode(v, pg, move); m.windows[node] == nil {
			m.windows[node] = semaphore.NewWeighted(int64(m.w.window()))
		}
	})
	for node := range m.windows {
		for _, group := range leads {
			all = append(all, groupTarget{group, node})
		}
	}
	return all
}

// groupMover does one metadata group's part of the moves to one node, while this node leads the group.
//
// In a scan for several nodes, all would go at the pace of the slowest. With the PG index, a scan for
// each node reads no more blobs, and the scans of one large group use several cores.
type groupMover struct {
	*mover
	groupTarget
	window  *semaphore.Weighted // requests to the node; shared with the other groups
	ownRate rateMeter           // its part of mover.rate

	class atomic.Int32 // of the running pass
	retry atomic.Bool  // all moves of that pass have failed before
	kicks int64        // Worker.kicked at the last round
	rest  time.Time    // no pass starts before this

	mu struct {
		sync.Mutex
		stuck    map[moveID]stuckMove
		handled  map[moveID]int64       // shard bytes that the move's latest pass has found on its target
		resume   map[moveID]resumePoint // of the moves that have left a pass unfinished
		finished int64                  // shard bytes of the moves done since the map last had none
		waiting  string                 // why the last round could not run a pass
	}
}

// stuckMove is a move whose last pass failed.
type stuckMove struct {
	backoff
	why     string
	handled int64 // the most shard bytes that a failed pass has found on the target
}

func (m *mover) newGroup(id groupTarget) *groupMover {
	g := &groupMover{mover: m, groupTarget: id, window: m.windows[id.node]}
	g.ownRate.window = estimateWindow
	g.class.Store(classNone)
	g.mu.stuck, g.mu.handled = map[moveID]stuckMove{}, map[moveID]int64{}
	g.mu.resume = map[moveID]resumePoint{}
	return g
}

// round runs passes while moves are due. Without moves it sends no message.
func (g *groupMover) round(ctx context.Context) {
	defer g.class.Store(classNone)
	g.forget(g.w.deps.Source.View())
	for ctx.Err() == nil && !time.Now().Before(g.rest) {
		class, moves := g.due(g.w.deps.Source.View())
		if class == classNone {
			g.setWaiting("")
			return
		}
		g.announce(class, moves)
		p, err := g.plan(ctx)
		if p != nil {
			g.setWaiting("")
			err = p.run(ctx)
		}
		if err != nil {
			g.setWaiting(fmt.Sprintf("metadata group %d: %v", g.group, err))
			g.rest = time.Now().Add(roundInterval)
		}
		if p == nil {
			return
		}
	}
}

func (g *groupMover) setWaiting(why string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.waiting = why
}

// forget drops the state of moves that have ended, and ends all backoffs after a node has come back.
func (g *groupMover) forget(v *cluster.View) {
	g.mu.Lock()
	defer g.mu.Unlock()
	kicks := g.w.kicked.Load()
	ended := func(id moveID) bool {
		m, _ := findMove(v, id)
		return m == nil || slices.Contains(m.Done, g.group)
	}
	maps.DeleteFunc(g.mu.stuck, func(id moveID, _ stuckMove) bool { return kicks != g.kicks || ended(id) })
	maps.DeleteFunc(g.mu.handled, func(id moveID, _ int64) bool { return ended(id) })
	maps.DeleteFunc(g.mu.resume, func(id moveID, _ resumePoint) bool { return ended(id) })
	g.kicks = kicks
}

func hasMoves(v *cluster.View) bool {
	return slices.ContainsFunc(v.PGs, func(pg cluster.PG) bool { return len(pg.Moves) > 0 })
}

// due returns the most urgent class of moves that this group can work on now, and those moves.
func (g *groupMover) due(v *cluster.View) (class int32, moves []moveID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	class, now := classNone, time.Now()
	eachMove(v, func(id moveID, pg *cluster.PG, m *cluster.Move) {
		if targetNode(v, pg, m) != g.node || slices.Contains(m.Done, g.group) || !runnable(v, id) || now.Before(g.mu.stuck[id].at) {
			return
		}
		c := classOf(v, pg)
		if c < class {
			class, moves = c, moves[:0]
		}
		if c == class {
			moves = append(moves, id)
		}
	})
	return class, moves
}

// announce publishes what the next pass works on.
func (g *groupMover) announce(class int32, moves []moveID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.retry.Store(!slices.ContainsFunc(moves, func(id moveID) bool { return g.mu.stuck[id].delay == 0 }))
	g.class.Store(class)
}

// plan returns the next pass, or nil if no move is ready.
func (g *groupMover) plan(ctx context.Context) (*movePass, error) {
	v, fence, err := g.fencedView(ctx)
	if err != nil {
		return nil, err
	}
	class, moves := g.due(v)
	if moves = slices.DeleteFunc(moves, func(id moveID) bool { return id.Epoch > fence }); len(moves) == 0 {
		if class != classNone {
			g.setWaiting(errOldMap.Error())
		}
		return nil, nil
	}
	g.announce(class, moves)
	return g.newPass(v, class, moves), nil
}

// fencedView returns the current map and the group's minEpoch. The movers of a group ask at the same
// time, and share one answer.
func (g *groupMover) fencedView(ctx context.Context) (*cluster.View, uint64, error) {
	type answer struct {
		view  *cluster.View
		fence uint64
	}
	shared, err, _ := g.planning.Do(fmt.Sprint(g.group), func() (any, error) {
		v, err := g.w.drives.Sync(ctx)
		if err != nil {
			return answer{}, err
		}
		fence, err := g.minEpoch(ctx, g.group, v)
		return answer{v, fence}, err
	})
	a := shared.(answer)
	return a.view, a.fence, err
}

// minEpoch returns the map epoch below which the group accepts no more commits. It skips the same spans as Worker.fenced.
func (m *mover) minEpoch(ctx context.Context, group ident.Group, v *cluster.View) (uint64, error) {
	a, err := m.w.groupQuery(ctx, group, &metadata.Query{Op: metadata.QuerySpans})
	if err != nil {
		return 0, err
	}
	epoch := v.Epoch
	for i := range a.Spans {
		sp := &a.Spans[i]
		if b := v.ByID[sp.Bucket]; b != nil && b.State != cluster.BucketCreating && !sp.Sealed {
			epoch = min(epoch, sp.MinEpoch)
		}
	}
	return epoch, nil
}

// outranked reports whether another mover on this node is working on a more urgent class. A rebuild
// gives way only on its own target. So does any move to a retry, which may fail for a long time.
func (g *groupMover) outranked(class int32) (yes bool) {
	g.groups.each(func(other *groupMover) {
		competes := other.node == g.node || (class == classIntact && !other.retry.Load())
		yes = yes || (competes && other.class.Load() < class)
	})
	return yes
}

// rebuilding reports whether a group on this node is working on PGs that have lost a shard. A
// retry does not count, because it may fail for as long as a drive is away.
func (m *mover) rebuilding() (yes bool) {
	m.groups.each(func(g *groupMover) { yes = yes || (g.class.Load() < classIntact && !g.retry.Load()) })
	return yes
}

// backOff delays the next pass for a move. One that keeps failing also waits as long as its pass took, which leaves at
// least half of the time to less urgent moves.
func (g *groupMover) backOff(id moveID, why string, took time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s, again := g.mu.stuck[id]
	if !again {
		took = 0
	}
	s.delay = retry.Next(s.delay, blob.HoldMin, blob.HoldMax)
	s.handled = max(s.handled, g.mu.handled[id])
	s.at, s.why = time.Now().Add(max(s.delay, took)), why
	g.mu.stuck[id] = s
}
