package host

import (
	crand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testenv"
)

const simGroup = ident.Group(7)

// perWorld is how many schedules a world lives through.
const perWorld = 25

func envInt(name string, def uint64) uint64 {
	if v, err := strconv.ParseUint(os.Getenv(name), 10, 64); err == nil {
		return v
	}
	return def
}

// TestALogIsNotCutBelowASnapshotThatIsBeingInstalled: a cut decided by what the log in memory showed was written behind
// the reset, put the log's beginning back to before it, and the store could not be loaded again.
//
//test:norace
func TestALogIsNotCutBelowASnapshotThatIsBeingInstalled(t *testing.T) {
	w := scripted(t, 3, "")
	a, c := w.nodes[0], w.nodes[2]
	cutLog := func(x *simNode) {
		w.must("flush", x.stores.state.flush())
		w.flushAndTruncate(x)
		x.drain()
	}
	w.run(30)
	w.cutOff(c)
	w.run(30)
	cutLog(a)
	w.quiet()
	clear(w.cut)
	for round := 0; len(a.orders) == 0; round++ {
		w.tick(a)
		if w.exchange(a, c); round > maxHealRounds {
			t.Fatalf("no snapshot is needed%s", w.describe())
		}
	}
	a.streamOne(false)
	c.apply() // the rows are installed, and the log's reset waits
	cutLog(c)
	c.write()
	c.complete()
	c.crashAfterInstall = false
	w.run(6)
	if err := c.crash(); err != nil {
		t.Fatal(err)
	}
	if err := w.heal(false); err != nil {
		t.Fatal(err)
	}
}

//test:sim HOST
//test:race-full
func TestSimulatedSchedulesKeepTheInvariants(t *testing.T) {
	testenv.RequireE2E(t)
	schedules := envInt("HOST_SIM_SCHEDULES", 1000)
	seed := envInt("HOST_SIM_SEED", 1)
	var total SimStats
	for done := uint64(0); done < schedules; done += perWorld {
		stats, err := runWorld(seed, "")
		if err != nil {
			t.Fatalf("E2E=1 HOST_SIM_SEED=%d HOST_SIM_SCHEDULES=%d: %v", seed, perWorld, err)
		}
		total.Add(stats)
		seed++
	}
	t.Logf("%d schedules from seed %d: %+v", schedules, envInt("HOST_SIM_SEED", 1), total)
	if schedules >= 500 && (total.Acked == 0 || total.Crashes == 0 || total.Snapshots == 0 || total.Reads == 0 || total.Members == 0 || total.Truncations == 0 || total.CAS == 0 ||
		total.Restores == 0 || total.Twins == 0 || total.WrongRows == 0 || total.Degraded == 0 || total.LeasedReads == 0) {
		t.Fatalf("some kind of event never happened: %+v", total)
	}
}

// TestTheSimulatedSchedulesNeedEveryGuard shows that the checks notice a host that lacks one rule.
func TestTheSimulatedSchedulesNeedEveryGuard(t *testing.T) {
	testenv.RequireE2E(t)
	// The other guards need too rare an order of events; scripted tests cover them.
	for _, g := range []guard{guardAwait, guardLongest, guardOneStart, guardClaim, guardWitness, guardPromise} {
		t.Run(string(g), func(t *testing.T) {
			for seed := uint64(1); seed <= 40; seed++ {
				if _, err := runWorld(seed, g); err != nil && strings.Contains(err.Error(), "invariant") {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("no check failed")
		})
	}
}

// SimStats counts what happened.
type SimStats struct {
	Events, Proposed, Acked, Unknown, CAS, Reads, Crashes, TornCrashes, Snapshots, Members, Truncations, Leaders, HashChecks, Messages int

	Restores, Twins, WrongRows, Degraded, LeasedReads int
}

// Add adds up.
func (s *SimStats) Add(o SimStats) {
	s.Events += o.Events
	s.Proposed += o.Proposed
	s.Acked += o.Acked
	s.Unknown += o.Unknown
	s.CAS += o.CAS
	s.Reads += o.Reads
	s.Crashes += o.Crashes
	s.TornCrashes += o.TornCrashes
	s.Snapshots += o.Snapshots
	s.Members += o.Members
	s.Truncations += o.Truncations
	s.Leaders += o.Leaders
	s.HashChecks += o.HashChecks
	s.Messages += o.Messages
	s.Restores += o.Restores
	s.Twins += o.Twins
	s.WrongRows += o.WrongRows
	s.Degraded += o.Degraded
	s.LeasedReads += o.LeasedReads
}

// seededReader stands in for the system's randomness, which the engine draws election timeouts from.
type seededReader struct{ r *rand.Rand }

func (s seededReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(s.r.Uint32())
	}
	return len(p), nil
}

// seedRandomness makes the system's randomness that of a seed until the returned function is called.
func seedRandomness(seed uint64) (restore func()) {
	old := crand.Reader
	crand.Reader = seededReader{rand.New(rand.NewPCG(seed, 78))}
	return func() { crand.Reader = old }
}

// TestASingleVoterAnswersNoReadBeforeItsOwnTerm: after a crash the written commit index may be older than what was
// acknowledged, and a group of one has nobody to ask.
func TestASingleVoterAnswersNoReadBeforeItsOwnTerm(t *testing.T) {
	l := newRegisterLoad(1)
	w := l.w
	defer w.close()
	if err := errors.Join(w.addNodes(1), w.found(simGroup, membersOn(1))); err != nil {
		t.Fatal(err)
	}
	x := w.nodes[0]
	w.settle(20)
	l.set(x)
	w.quiet()
	if len(l.acked) == 0 {
		t.Fatal("nothing was acknowledged")
	}
	if err := x.crash(); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		w.tick(x)
		x.drain()
		x.apply()
		x.drain()
		if x.replica(simGroup).leader {
			break
		}
		x.write()
		x.complete()
		x.drain()
	}
	if !x.replica(simGroup).leader {
		t.Fatal("no leader")
	}
	w.read(x, simGroup)
	x.drain()
	w.collect()
	if w.err != nil {
		t.Fatal(w.err)
	}
	w.quiet()
	if w.err != nil || w.stats.Reads != 1 {
		t.Fatalf("%d reads answered: %v", w.stats.Reads, w.err)
	}
}

// membersOn is the first n nodes as voters.
func membersOn(n int) (members []Member) {
	for i := range ident.Node(n) {
		members = append(members, Member{Replica: replicaOf(i + 1), Node: i + 1})
	}
	return members
}

func runWorld(seed uint64, without guard) (stats SimStats, err error) {
	l := newRegisterLoad(seed)
	w := l.w
	w.faults, w.without = true, without
	defer seedRandomness(seed)()
	defer w.close()
	n := 3 + 2*w.rng.IntN(2)
	voters := 3
	switch {
	case seed%10 == 0: // rarely, because it is slow
		n, voters = 7, 5 // changeMembers adds the other two
	case n == 5 && w.rng.IntN(2) == 0:
		voters = 5
	case w.rng.IntN(4) == 0:
		voters = 1
	}
	if err := errors.Join(w.addNodes(n), w.found(simGroup, membersOn(voters))); err != nil {
		return w.stats, err
	}
	for i := range perWorld {
		if err := w.schedule(); err != nil {
			return w.stats, fmt.Errorf("schedule %d: %w", i, err)
		}
	}
	return w.stats, nil
}

// registerLoad uses one group as registers with compare-and-set.
type registerLoad struct {
	w       *world
	request uint64
	acked   map[uint64]uint64 // request → index
	refused map[uint64]bool   // definitely not proposed
	casWon  map[string]uint64 // key/old → request
	lastWon map[string]uint64 // key → newest value known
}

func newRegisterLoad(seed uint64) *registerLoad {
	l := &registerLoad{w: newWorld(seed), acked: map[uint64]uint64{}, refused: map[uint64]bool{}, casWon: map[string]uint64{}, lastWon: map[string]uint64{}}
	l.w.load = l
	return l
}

func (l *registerLoad) Machine(ident.Node, ident.Group) StateMachine { return &register{} }
func (l *registerLoad) Applied(ident.Group, uint64, []byte, []byte)  {}
func (l *registerLoad) Crashed(ident.Node)                           {}
func (l *registerLoad) Idle() bool                                   { return true }
func (l *registerLoad) note(request uint64, a Applied, err error) (ok bool) {
	switch {
	case err == nil:
		l.acked[request] = a.Index
	case oerr.KindOf(err) != oerr.OutcomeUnknown:
		l.refused[request] = true
	}
	return err == nil
}

func (l *registerLoad) set(x *simNode) {
	l.request++
	request := l.request
	l.w.propose(x, simGroup, command(opSet, request, 0, request, fmt.Sprint("s", l.w.rng.IntN(5))), func(a Applied, err error) { l.note(request, a, err) })
}

func (l *registerLoad) cas(x *simNode) {
	l.request++
	request, key, old := l.request, fmt.Sprint("c", l.w.rng.IntN(3)), uint64(0)
	if l.w.rng.IntN(3) > 0 {
		old = l.lastWon[key]
	}
	l.w.propose(x, simGroup, command(opCAS, request, old, request, key), func(a Applied, err error) {
		if !l.note(request, a, err) || a.Data[0] != 1 {
			return
		}
		l.w.stats.CAS++
		k := fmt.Sprintf("%s/%d", key, old)
		if other, won := l.casWon[k]; won {
			l.w.failf("requests %d and %d both won the compare-and-set %s", other, request, k)
		}
		l.casWon[k], l.lastWon[key] = request, request
	})
}

func (l *registerLoad) Client(isolated ident.Node) {
	w := l.w
	x := w.pick()
	if isolated != 0 {
		l.set(w.nodes[isolated-1])
		return
	}
	if ld := w.leader(simGroup); ld != nil && w.rng.IntN(4) > 0 {
		x = ld
	}
	switch w.rng.IntN(3) {
	case 0:
		w.read(x, simGroup)
	case 1:
		l.cas(x)
	default:
		for range 1 + w.rng.IntN(3) {
			l.set(x)
		}
	}
}

// Check looks up every acknowledged and every refused request.
func (l *registerLoad) Check() (err error) {
	rd := newReader(l.w.leader(simGroup).stores.state.db, simGroup)
	defer func() { err = errors.Join(err, rd.release()) }()
	for req, index := range l.acked {
		v, ok, err := rd.Get(requestKey(req))
		if err != nil || !ok {
			return fmt.Errorf("invariant 1: request %d was acknowledged at index %d and is gone: %v", req, index, err)
		}
		if got := beUint(v); got != index {
			return fmt.Errorf("request %d was acknowledged at index %d, applied at %d", req, index, got)
		}
	}
	for req := range l.refused {
		if _, ok, err := rd.Get(requestKey(req)); err != nil || ok {
			return fmt.Errorf("request %d was refused and is applied: %v", req, err)
		}
	}
	return nil
}

func beUint(b []byte) uint64 {
	v := uint64(0)
	for _, c := range b {
		v = v<<8 | uint64(c)
	}
	return v
}
