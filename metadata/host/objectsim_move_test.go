package host_test

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testenv"
	"objstore/metadata"
	"objstore/metadata/host"
)

// The object simulation at the format level of moves, with spare nodes. The planner and the commands of group 0 are real.
// This file plays the operator and the controller; objectsim_mover_test.go the mover and the sweep;
// objectsim_follow_test.go the gateways that follow moving slots.

// moveSchedules is the default length of a run, in which every kind of event happens.
const moveSchedules = 500

// TestObjectsSurviveSimulatedMoves runs MOVE_SIM_SCHEDULES schedules in worlds of 25; world i has seed MOVE_SIM_SEED + i.
//
//test:sim MOVE
//test:race-full-soak
func TestObjectsSurviveSimulatedMoves(t *testing.T) {
	testenv.RequireE2E(t)
	schedules, first := envInt("MOVE_SIM_SCHEDULES", moveSchedules), envInt("MOVE_SIM_SEED", 1)
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	did := map[moveEvent]int{}
	for seed := first; seed < first+schedules/perWorld; seed++ {
		if err := runMoves(seed, &moveSim{did: did}); err != nil {
			t.Fatalf("E2E=1 MOVE_SIM_SEED=%d MOVE_SIM_SCHEDULES=%d: %v", seed, perWorld, err)
		}
	}
	t.Logf("%d schedules from seed %d: %v", schedules, first, did)
	for _, e := range moveEvents {
		if did[e] == 0 && schedules >= moveSchedules {
			t.Errorf("never happened: %s", e)
		}
	}
}

// TestTheSimulatedMovesNeedEveryGuard shows that the checks notice a protocol that lacks one step.
//
//test:sim
func TestTheSimulatedMovesNeedEveryGuard(t *testing.T) {
	testenv.RequireE2E(t)
	for _, g := range []guard{guardMinEpoch, guardVerify, guardLanding, guardDeleteFence, guardSweep} {
		t.Run(string(g), func(t *testing.T) {
			// The first seed that is known to need it; each seed takes most of a second.
			first := map[guard]uint64{guardMinEpoch: 5, guardVerify: 3, guardLanding: 46, guardDeleteFence: 5, guardSweep: 70}[g]
			for seed := first; seed < first+200; seed++ {
				if err := runMoves(seed, &moveSim{did: map[moveEvent]int{}, without: g}); err != nil {
					t.Logf("seed %d: %v", seed, err)
					if !strings.Contains(err.Error(), "invariant") {
						t.Error("expected a broken invariant")
					}
					return
				}
			}
			t.Error("no check failed")
		})
	}
}

// guard is a step of the protocol.
type guard string

const (
	guardMinEpoch    guard = "raise the minimum epoch"
	guardVerify      guard = "verify before delete"
	guardLanding     guard = "check the slot of a landing"
	guardDeleteFence guard = "fence old deletes"
	guardSweep       guard = "request a sweep"
)

// moveEvent is something that a run must have done to prove anything.
type moveEvent string

const (
	movedAgain     moveEvent = "moved again"
	movesFinished  moveEvent = "finished"
	movesCancelled moveEvent = "cancelled"
	planOutdated   moveEvent = "plan outdated"
	shardCopied    moveEvent = "copied"
	shardDecoded   moveEvent = "reconstructed"
	shardBadCopy   moveEvent = "bad copy found"
	oldCopyDeleted moveEvent = "old copy deleted"
	deleteFenced   moveEvent = "delete fenced"
	shardSwept     moveEvent = "swept"
	putFollowed    moveEvent = "put followed a slot"
	landingDropped moveEvent = "landing dropped"
	readFromSource moveEvent = "read from a source"
	readOnOldMap   moveEvent = "read on an old map"
)

var moveEvents = []moveEvent{
	"rebuild", "drain", "balance", "revert", movedAgain, movesFinished, movesCancelled, planOutdated, shardCopied, shardDecoded,
	shardBadCopy, oldCopyDeleted, deleteFenced, shardSwept, putFollowed, landingDropped, readFromSource, readOnOldMap,
	textStored, textReworded, retryExplained,
}

// moveSim is the state of a world in which slots move.
type moveSim struct {
	without  guard
	did      map[moveEvent]int
	previous *cluster.View    // the last view of the map epoch before the newest
	steps    []func()         // of movers, sweeps and readers. Unlike tasks, they outlast a schedule
	deletes  []func()         // on their way to a drive
	spoiled  map[shardAt]bool // a drive stored a copy wrongly
	versions *versionSim      // nil without versioning
	reencode bool             // profiles change and are retired
	writeIDs bool             // clients repeat writes, and clocks step
}

// lacks reports whether this run leaves out a step.
func (l *objects) lacks(g guard) bool { return l.moves != nil && l.moves.without == g }

func (l *objects) count(e moveEvent) {
	if l.moves != nil {
		l.moves.did[e]++
	}
}

func runMoves(seed uint64, m *moveSim) error {
	l, closed := newObjects(seed, 4+int(seed%2))
	defer closed()
	l.moves, m.spoiled = m, map[shardAt]bool{}
	if m.writeIDs {
		l.startWrites(seed)
	}
	l.profile = []erasure.Profile{{K: 2, M: 1}, {K: 2, M: 2}, {K: 1, M: 2}, {K: 2, M: 1}}[seed%4]
	if err := l.form(len(l.gateways)); err != nil {
		return fmt.Errorf("forming: %w", err)
	}
	if err := l.startLevels(seed); err != nil {
		return err
	}
	for l.round = range perWorld {
		l.heal = healing{passes: l.rng.IntN(6) == 0 || l.round == perWorld-1, held: l.rng.IntN(3) == 0}
		l.beforeSchedule()
		if err := l.w.Schedule(); err != nil {
			return fmt.Errorf("schedule %d: %w", l.round, err)
		}
		if m.writeIDs {
			l.writes.skipRequestWindow()
		}
	}
	return nil
}

// later runs f at any time, unless the process has crashed by then.
func (l *objects) later(gw *gateway, f func()) {
	l.moves.steps = append(l.moves.steps, gw.unlessCrashed(f))
}

func (gw *gateway) unlessCrashed(f func()) func() {
	start := gw.start
	return func() {
		if gw.start == start {
			f()
		}
	}
}

// runOne runs a random function of a queue.
func (l *objects) runOne(queue *[]func()) {
	if len(*queue) > 0 {
		i := l.rng.IntN(len(*queue))
		f := (*queue)[i]
		*queue = slices.Delete(*queue, i, i+1)
		f()
	}
}

// sync calls f with a current view, or with nil if group 0 does not answer.
func (l *objects) sync(gw *gateway, f func(*cluster.View)) {
	lead, start := l.w.Leader(0), gw.start
	if lead == 0 || (lead != gw.id && (l.w.Cut(gw.id, lead) || l.w.Cut(lead, gw.id))) {
		l.tasks = append(l.tasks, gw.unlessCrashed(func() { f(nil) }))
		return
	}
	l.read(lead, 0, func(_ host.Applied, err error) {
		switch v := l.gateways[lead-1].applied; {
		case gw.start != start:
		case err != nil || v == nil:
			f(nil)
		default:
			gw.see(v)
			f(gw.view)
		}
	})
}

// see gives the process a view, unless it has a newer one.
func (gw *gateway) see(v *cluster.View) {
	if gw.view == nil || (v != nil && v.Index >= gw.view.Index) {
		gw.view = v
	}
}

// anyView returns the node's view or an older one, for work that does not read the map before it begins.
func (l *objects) anyView(gw *gateway) *cluster.View {
	if l.moves != nil && l.moves.previous != nil && !l.heal.checked && l.chance(40) {
		return l.moves.previous
	}
	return gw.view
}

// stir does a few things that have to do with moves.
func (l *objects) stir() {
	for range 1 + l.rng.IntN(6) {
		gw, _ := pick(l, l.gateways)
		switch n := l.rng.IntN(100); {
		case n < 10:
			l.operate(gw)
		case n < 25:
			l.control()
		case n < 40:
			l.raiseMinEpochs()
		case n < 58:
			l.beginMovePass()
		case n < 64:
			d, _ := pick(l, l.disks)
			l.sweep(d, false)
		case n < 72:
			l.beginRead(gw)
		case n < 78:
			l.repair()
		case n < 86: // the node applies group 0 late
			if gw.lagging = !gw.lagging; !gw.lagging {
				gw.see(gw.applied)
			}
		case n < 88:
			l.runOne(&l.moves.deletes)
		default:
			l.begin(gw)
		}
		if l.moves.reencode {
			l.stirProfiles(gw)
		}
		for range l.rng.IntN(8) {
			l.runOne(&l.moves.steps)
		}
		l.work(8)
		if l.chance(50) {
			l.w.Quiet()
		}
	}
}

func ignore(*cluster.CommandResult, error) {}

// operate takes a drive or a node out, brings all back, drains or cancels.
func (l *objects) operate(gw *gateway) {
	d, _ := pick(l, l.disks)
	chosen := []*disk{d}
	if l.chance(40) {
		chosen = slices.DeleteFunc(slices.Clone(l.disks), func(x *disk) bool { return x.node != d.node })
	}
	switch n := l.rng.IntN(10); {
	case n < 3:
		l.setOut(gw, chosen, true)
	case n < 5:
		l.setOut(gw, l.disks, false)
	case n < 7:
		l.setMode(gw, chosen, cluster.ModeDrain)
	case n < 8:
		l.setMode(gw, l.disks, cluster.ModeIn)
	default:
		before := l.newest.Epoch
		l.exec(gw, &cluster.Command{Op: cluster.OpCancelMoves}, func(*cluster.CommandResult, error) {
			if slices.ContainsFunc(unfinished(l.newest), func(id cluster.FinishedMove) bool {
				return id.Epoch > before && moveOf(l.newest, id).Reason == cluster.MoveRevert
			}) {
				l.count(movesCancelled)
			}
		})
	}
}

// setOut records drives as out or as working. A drive that is out may still answer.
func (l *objects) setOut(gw *gateway, disks []*disk, out bool) {
	cmd, away := &cluster.Command{Op: cluster.OpDriveHealth}, out && l.chance(70)
	for _, d := range disks {
		if !d.wiping {
			d.away = away
			cmd.Drives = append(cmd.Drives, cluster.Drive{ID: d.id, Incarnation: d.inc, Out: out})
		}
	}
	l.exec(gw, cmd, ignore)
}

func (l *objects) setMode(gw *gateway, disks []*disk, mode cluster.DriveMode) {
	cmd := &cluster.Command{Op: cluster.OpDriveMode, Mode: mode}
	for _, d := range disks {
		cmd.DriveIDs = append(cmd.DriveIDs, d.id)
	}
	l.exec(gw, cmd, ignore)
}

// control starts some of the moves that the planner wants on the map of group 0's leader. It reports whether there were any.
func (l *objects) control() bool {
	lead := l.w.Leader(0)
	if lead == 0 || l.gateways[lead-1].view == nil {
		return false
	}
	gw := l.gateways[lead-1]
	v := gw.view
	in := placement.Input{View: v, Working: map[ident.Drive]placement.Space{}, Drain: true, Balance: true}
	for _, d := range l.disks {
		if l.answers(gw, v, d) {
			in.Working[d.id] = placement.Space{Used: uint64(len(d.shards)) << 20, Free: 1 << 40}
		}
	}
	moves := placement.Plan(in).Moves
	if len(moves) == 0 {
		return false
	}
	if !l.heal.checked && l.chance(30) {
		moves = moves[:1+l.rng.IntN(len(moves))]
	}
	cmd := &cluster.Command{Op: cluster.OpStartMoves, Epoch: v.Epoch}
	for _, m := range moves {
		cmd.Moves = append(cmd.Moves, m.SlotMove)
	}
	l.exec(gw, cmd, func(res *cluster.CommandResult, err error) {
		switch {
		case err != nil:
		case res.Code == 0:
			for _, m := range moves {
				l.count(moveEvent(m.Reason.String()))
				if v.PGs[m.PG].Move(m.Slot) != nil {
					l.count(movedAgain)
				}
			}
		case kindOf(res.Code) == oerr.StaleEpoch, kindOf(res.Code) == oerr.PreconditionFailed: // a target went out
			l.count(planOutdated)
		default:
			l.w.Failf("the plan %+v was refused: %v", cmd.Moves, res.Err())
		}
	})
	return true
}

// raiseMinEpochs raises the minimum epoch of every span.
func (l *objects) raiseMinEpochs() {
	gw, _ := pick(l, l.gateways)
	for _, f := range l.buckets {
		if b := l.newest.ByID[f.id]; b != nil && b.State != cluster.BucketCreating && !l.lacks(guardMinEpoch) {
			cmd := &metadata.Command{Op: metadata.OpSetMinEpoch, Bucket: b.ID, Generation: b.Spans[0].Generation, MinEpoch: l.newest.Epoch}
			l.command(gw, nil, cmd, func(*metadata.Result, error) {})
		}
	}
}

func unfinished(v *cluster.View) (moves []cluster.FinishedMove) {
	for _, pg := range v.PGs {
		for _, m := range pg.Moves {
			moves = append(moves, cluster.FinishedMove{PG: pg.ID, Slot: m.Slot, Epoch: m.Epoch})
		}
	}
	return moves
}

// moveOf returns a move, or nil if it has ended or its slot has moved again.
func moveOf(v *cluster.View, id cluster.FinishedMove) *cluster.Move {
	if !live(v, id.PG) {
		return nil
	}
	if m := v.PGs[id.PG].Move(id.Slot); m != nil && m.Epoch == id.Epoch {
		return m
	}
	return nil
}

// settleMoves brings all drives back and takes one step towards the end of all moves and sweeps. It is true at the end.
func (l *objects) settleMoves() bool {
	m := l.moves
	for _, gw := range l.gateways {
		gw.lagging = false
		gw.see(gw.applied)
	}
	if len(m.steps)+l.reads > 0 {
		for range 100 {
			for len(m.steps) > 0 {
				l.runOne(&m.steps)
			}
			l.w.Quiet()
			if len(m.steps)+l.reads == 0 {
				break
			}
		}
		return false
	}
	if slices.ContainsFunc(l.disks, func(d *disk) bool { return l.newest.Drives[d.id].Out }) {
		l.setOut(l.gateways[0], l.disks, false)
		return false
	}
	if len(unfinished(l.newest)) > 0 {
		l.raiseMinEpochs()
		l.beginMovePass()
		return false
	}
	for len(m.deletes) > 0 {
		l.runOne(&m.deletes)
	}
	busy := l.control()
	for _, d := range l.disks {
		busy = l.sweep(d, false) || busy
	}
	return !busy
}

// checkNoCopyIsLeft runs when all moves and sweeps have ended. Only the periodic orphan pass removes a stray.
func (l *objects) checkNoCopyIsLeft() error {
	blobs, _, err := l.blobsAndRows()
	for i := range blobs {
		b := &blobs[i].Blob
		for index, id := range l.newest.PGs[b.PG].Drives {
			for _, d := range l.disks {
				if s := d.shards[shardAt{b.ID, uint8(index)}]; s != nil && d.id != id && !s.stray {
					return fmt.Errorf("invariant 8: a move to drive %d left shard %d of blob %s on drive %d", id, index, b.ID, d.id)
				}
			}
		}
	}
	return err
}
