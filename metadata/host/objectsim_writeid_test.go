package host_test

import (
	"runtime/debug"
	"slices"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testenv"
	"objstore/metadata"
	"objstore/metadata/host"
)

// The simulation of moves and versions, with clients that repeat a write on other gateways under one
// write ID. Some attempts hang for many schedules, while the clocks step and outcomes are trimmed.
// The history has each write once, so a second effect also breaks linearizability.

const (
	writeSchedules = 100
	maxAttempts    = 4
	skippedEntries = 1 << 20 // more than the RequestID window
)

const (
	repeatedInline      moveEvent = "inline put repeated"
	repeatedBlob        moveEvent = "put of a blob repeated"
	repeatedDelete      moveEvent = "delete repeated"
	repeatedConditional moveEvent = "conditional write repeated"
	repeatedRefusal     moveEvent = "refusal repeated"
	repeatedOverwritten moveEvent = "repeated after a later write"
	repeatedPastWindow  moveEvent = "repeated beyond the RequestID window"
	requestForgotten    moveEvent = "copy of a command arrived after its RequestID was forgotten"
	expiredUndecided    moveEvent = "expired before any attempt took effect"
	expiredDuplicate    moveEvent = "duplicate expired"
	revivedDuplicate    moveEvent = "trimmed duplicate refused after a step back"
	deadlineTooFar      moveEvent = "deadline too far ahead"
	idReplaced          moveEvent = "ID replaced"
)

// TestWritesTakeEffectOnceInSimulatedSchedules runs WRITE_SIM_SCHEDULES schedules in worlds of 25; world i
// has seed WRITE_SIM_SEED + i.
//
//test:sim WRITE
//test:race-full-soak
func TestWritesTakeEffectOnceInSimulatedSchedules(t *testing.T) {
	testenv.RequireE2E(t)
	schedules, first := envInt("WRITE_SIM_SCHEDULES", writeSchedules), envInt("WRITE_SIM_SEED", 1)
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	did := map[moveEvent]int{}
	for seed := first; seed < first+schedules/perWorld; seed++ {
		if err := runMoves(seed, &moveSim{did: did, versions: newVersionSim(), writeIDs: true}); err != nil {
			t.Fatalf("E2E=1 WRITE_SIM_SEED=%d WRITE_SIM_SCHEDULES=%d: %v", seed, perWorld, err)
		}
	}
	for _, e := range []moveEvent{repeatedInline, repeatedBlob, repeatedDelete, repeatedConditional, repeatedRefusal,
		repeatedOverwritten, repeatedPastWindow, requestForgotten, expiredUndecided, expiredDuplicate, revivedDuplicate,
		deadlineTooFar, idReplaced, changeDelivered} {
		t.Logf("%s: %d", e, did[e])
		if did[e] == 0 && schedules >= writeSchedules {
			t.Errorf("never happened: %s", e)
		}
	}
}

// writeSim is the state of a world with write IDs.
type writeSim struct {
	attempts  map[ident.ID]*operation // by RequestID
	changed   map[objectKey]uint64    // the log index of each key's last put or delete
	hung      []hungAttempt
	applied   uint64   // log index
	skips     []uint64 // log indexes after which the machine's index jumps
	latestMS  int64    // the highest time in the log
	stepsBack bool     // clocks step both ways, not only forward
	lastStep  int64    // ms
	log       logSim
}

type hungAttempt struct {
	write   *simWrite
	command []byte
}

// simWrite is a client's put or delete.
type simWrite struct {
	op       *operation
	bucket   *target
	pre      metadata.Precondition
	id       metadata.WriteID
	attempts int
	unknown  bool // an attempt has an unknown outcome

	// The attempt that decided it, according to the log.
	outcome *metadata.Result
	request ident.ID
	index   uint64
}

func (l *objects) startWrites(seed uint64) {
	l.writes = &writeSim{attempts: map[ident.ID]*operation{}, changed: map[objectKey]uint64{}, stepsBack: seed%5 != 0}
	l.writes.log.delivered = map[uint64]metadata.Change{}
	l.w.StepClocks(1 << 40) // leaves room to step back
}

// skipRequestWindow makes the machine forget all RequestIDs, as if a million entries had passed. It
// is called between schedules, when only hung attempts are under way.
func (s *writeSim) skipRequestWindow() { s.skips = append(s.skips, s.applied) }

// machineIndex returns the index that the state machine sees for a log index. s may be nil.
func (s *writeSim) machineIndex(index uint64) uint64 {
	if s == nil {
		return index
	}
	before, _ := slices.BinarySearch(s.skips, index)
	return index + uint64(before)*skippedEntries
}

// firstIndex returns the FirstIndex of a call that began in this schedule. s may be nil.
func (s *writeSim) firstIndex(index uint64) uint64 {
	if s == nil || index == 0 {
		return index
	}
	return index + uint64(len(s.skips))*skippedEntries
}

func (l *objects) beginWrite(gw *gateway, b *target, key string) {
	w := &simWrite{bucket: b, op: &operation{kind: opDelete, key: b.key(key), call: l.now()}}
	if l.chance(75) {
		w.op.kind, w.op.etag = opPut, l.etag()
	}
	w.op.kind, w.op.cond, w.pre = l.condition(w.op.key, w.op.kind)
	l.hist.begin(w.op)
	l.newWriteID(gw, w)
	l.attempt(gw, w)
}

func (l *objects) newWriteID(gw *gateway, w *simWrite) {
	lifetime, _ := pick(l, []int64{1, 180, 180, 720, metadata.MaxWriteLifetimeSeconds})
	w.id = metadata.WriteID{ID: l.id(), Deadline: l.w.NowMS(gw.id)/1000 + lifetime}
}

func (l *objects) attempt(gw *gateway, w *simWrite) {
	w.attempts++
	op := &operation{key: w.op.key, etag: w.op.etag, attemptOf: w}
	switch {
	case gw.view == nil || !gw.view.Formed || !gw.registered:
		l.hist.refuse(op)
	case op.etag == "":
		l.sendDelete(gw, w.bucket, op, w.pre)
	default:
		l.sendPut(gw, w.bucket, op, w.pre)
	}
	l.awaitAttempt(op, l.rng.IntN(5))
}

// awaitAttempt looks for the response up to waits more times, and then leaves the gateway.
func (l *objects) awaitAttempt(op *operation, waits int) {
	l.tasks = append(l.tasks, func() {
		w := op.attemptOf
		if !op.ended && waits > 0 {
			l.awaitAttempt(op, waits-1)
			return
		}
		w.unknown = w.unknown || !op.refused
		gw, _ := pick(l, l.gateways)
		switch {
		case op.status != 0 && l.chance(85): // otherwise the response is lost
			l.hist.end(w.op, op.status, l.now())
		case w.attempts == maxAttempts && w.unknown:
			l.unknown(w.op)
		case w.attempts == maxAttempts:
			l.hist.refuse(w.op)
		default:
			if !w.unknown {
				l.count(idReplaced)
				l.newWriteID(gw, w)
			}
			l.attempt(gw, w)
		}
	})
}

// identify gives an attempt's command its write ID, and may let it hang.
func (l *objects) identify(c *call, cmd *metadata.Command) {
	s, w := l.writes, c.op.attemptOf
	cmd.WriteID, s.attempts[cmd.RequestID] = w.id, c.op
	if l.chance(30) {
		s.hung = append(s.hung, hungAttempt{w, c.encode(0)})
		c.tries, c.asked = maxTries, true
	}
}

// stirWrites steps the clocks, trims outcomes, delivers changes, and resumes hung attempts.
func (l *objects) stirWrites(gw *gateway) {
	s := l.writes
	if l.chance(12) {
		step, _ := pick(l, []int64{2_000, 200_000, 600_000, 1_200_000, 3_600_000})
		if s.stepsBack && s.lastStep > 0 && l.chance(70) {
			step = -s.lastStep
		} else if s.stepsBack && l.chance(20) {
			step = -step
		}
		s.lastStep = step
		l.w.StepClocks(step)
	}
	b := spanOf(l.buckets[0].id)
	if l.chance(15) {
		l.command(gw, nil, &metadata.Command{Op: metadata.OpTrimWrites, Bucket: b.id, Generation: b.gen}, func(*metadata.Result, error) {})
	}
	if l.chance(15) {
		l.stirLog(gw)
	}
	l.release(func(*simWrite) bool { return l.chance(3) })
}

// releaseUndecided resumes the attempts that may still take effect, because each schedule's history
// is checked at its end. Duplicates hang on.
func (l *objects) releaseUndecided() {
	l.release(func(w *simWrite) bool { return w.op.ended && w.outcome == nil })
}

func (l *objects) release(resumes func(*simWrite) bool) {
	l.writes.hung = slices.DeleteFunc(l.writes.hung, func(h hungAttempt) bool {
		if !resumes(h.write) {
			return false
		}
		l.mail = append(l.mail, func() {
			if lead := l.w.Leader(metaGroup); lead != 0 {
				l.w.Propose(lead, metaGroup, h.command, func(host.Applied, error) {})
			}
		})
		return true
	})
}

// followWrites checks an applied command against the earlier attempts of its write.
func (l *objects) followWrites(index uint64, cmd *metadata.Command, res *metadata.Result) {
	s := l.writes
	s.latestMS = max(s.latestMS, cmd.Now)
	if res.Code == 0 && !res.Repeated && (cmd.Op == metadata.OpPut || cmd.Op == metadata.OpDelete) {
		s.changed[objectKey{cmd.Bucket, cmd.Key}] = index
	}
	op := s.attempts[cmd.RequestID]
	if op == nil {
		return
	}
	w, late := op.attemptOf, cmd.Now/1000 > cmd.WriteID.Deadline
	l.countIf(requestForgotten, w.request == cmd.RequestID)
	switch kind := kindOf(res.Code); {
	case res.Repeated:
		l.checkRepeat(w, index, cmd, res)
	case kind == oerr.WriteExpired:
		if !s.stepsBack && s.latestMS/1000 <= cmd.WriteID.Deadline {
			l.w.Failf("write %v expired at index %d, but no clock has passed %d", cmd.WriteID, index, s.latestMS)
		}
		l.countIf(expiredUndecided, late && w.outcome == nil)
		l.countIf(expiredDuplicate, late && w.outcome != nil)
		l.countIf(revivedDuplicate, !late && w.outcome != nil)
	case kind == oerr.WriteTooEarly:
		l.count(deadlineTooFar)
	case kind == oerr.WriteMismatch:
		l.w.Failf("write %v does not match itself at index %d", cmd.WriteID, index)
	case res.Code != 0 && kind != oerr.PreconditionFailed && kind != oerr.NoSuchKey: // it concerns only this attempt
	case w.outcome != nil && res.Code == 0:
		l.w.Failf("invariant 6: write %v was decided at index %d, and applied again at %d", cmd.WriteID, w.index, index)
	case w.outcome != nil && res.Code != w.outcome.Code:
		l.w.Failf("invariant 6: write %v was decided at index %d, and failed its precondition at %d", cmd.WriteID, w.index, index)
	case w.outcome != nil:
	case late:
		l.w.Failf("invariant 6: write %v was decided after its deadline, at %d", cmd.WriteID, cmd.Now)
	default:
		w.outcome = res
		w.request = cmd.RequestID
		w.index = index
		if op.made != nil {
			l.hist.made[op.etag] = op.made
		}
		if l.chance(30) { // the network has kept a copy
			duplicate := *cmd
			duplicate.FirstIndex = 0
			s.hung = append(s.hung, hungAttempt{w, duplicate.Append(nil)})
		}
	}
}

func (l *objects) checkRepeat(w *simWrite, index uint64, cmd *metadata.Command, res *metadata.Result) {
	first, put := w.outcome, cmd.Op == metadata.OpPut
	if first == nil || res.Code != first.Code || res.Version != first.Version || res.Seq != first.Seq ||
		res.ModTime != first.ModTime || res.Versioned != first.Versioned || res.DeleteMarker != first.DeleteMarker {
		l.w.Failf("invariant 6: write %v was repeated as %+v, but decided as %+v", cmd.WriteID, res, first)
		return
	}
	if res.Code != 0 {
		l.count(repeatedRefusal)
		return
	}
	if put && (res.ETag != w.op.etag || res.Encryption != l.hist.made[w.op.etag].encryption) {
		l.w.Failf("invariant 4: write %v was repeated as %+v, but stored %+v", cmd.WriteID, res, l.hist.made[w.op.etag])
	}
	l.countIf(repeatedInline, put && len(cmd.Body) > 0)
	l.countIf(repeatedBlob, put && len(cmd.Body) == 0)
	l.countIf(repeatedDelete, !put)
	l.countIf(repeatedConditional, w.op.kind != opPut && w.op.kind != opDelete)
	l.countIf(repeatedOverwritten, l.writes.changed[w.op.key] > w.index)
	l.countIf(repeatedPastWindow, res.Index-first.Index > index-w.index)
}

func (l *objects) countIf(e moveEvent, happened bool) {
	if happened {
		l.count(e)
	}
}
