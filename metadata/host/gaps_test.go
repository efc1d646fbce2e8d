package host

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
)

// keysIn returns up to limit keys of a range, and the steps that Pebble took.
// If seek is not nil, it starts there.
func keysIn(t *testing.T, r Reader, lower, upper, seek []byte, limit int) (keys []string, steps int) {
	t.Helper()
	it, err := r.Iter(lower, upper)
	mustSucceed(t, err)
	if seek != nil && it.SeekGE(seek) {
		keys = append(keys, string(it.Key()))
	}
	for len(keys) < limit && it.Next() {
		keys = append(keys, string(it.Key()))
	}
	if inner, ok := it.(*iterator); ok {
		steps, _ = costOf(inner.it)
	}
	mustSucceed(t, it.Close())
	return keys, steps
}

func TestGapsChangeNoResult(t *testing.T) {
	for seed := range uint64(4) {
		rng, w := rand.New(rand.NewPCG(seed, 1)), newTestWriter(t, emptyStores(t, vfs.NewMem()))
		plain, most := newReader(w.b, 1), 0
		pick := func() string { // with immediate successors
			return string(stateTestKey(rng.IntN(4<<(2*seed)))) + "\x00\x00"[:rng.IntN(3)]
		}
		for step := range 1000 {
			a, b := pick(), pick()
			var got, want any
			switch op := rng.IntN(10); {
			case op < 2:
				mustSucceed(t, w.Set([]byte(a), nil))
			case op < 6:
				for range 1 + rng.IntN(2)*minGapSteps {
					mustSucceed(t, w.Delete([]byte(a)))
				}
			case op < 8:
				_, has, err := w.Get([]byte(a))
				_, exists, plainErr := plain.Get([]byte(a))
				mustSucceed(t, errors.Join(err, plainErr, plain.release()))
				got, want = has, exists
			default:
				seek := [][]byte{nil, []byte(pick())}[op%2]
				got, _ = keysIn(t, w, []byte(min(a, b)), []byte(max(a, b)), seek, 3)
				want, _ = keysIn(t, &plain, []byte(min(a, b)), []byte(max(a, b)), seek, 3)
			}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("seed %d, step %d: read %q, want %q; gaps %q", seed, step, got, want, w.gaps)
			}
			most = max(most, len(w.gaps))
		}
		if most == 0 || most > maxGaps {
			t.Errorf("seed %d: up to %d gaps, want 1 to %d", seed, most, maxGaps)
		}
	}
}

func TestRemovingTheFirstRowRepeatedlyTakesLinearWork(t *testing.T) {
	w := newTestWriter(t, emptyStores(t, vfs.NewMem()))
	for i := range stateTestRows {
		mustSucceed(t, w.Set(stateTestKey(i), nil))
	}
	current, total := []byte("current"), 0
	for i := range stateTestRows {
		first, steps := keysIn(t, w, []byte("row"), nil, nil, 1)
		mustSucceed(t, errors.Join(w.Delete(stateTestKey(i)), w.Set(current, nil), w.Delete(current)))
		_, found, err := w.Get(current)
		if err != nil || found || !slices.Equal(first, []string{string(stateTestKey(i))}) {
			t.Fatalf("step %d: first row %q, found %t, %v", i, first, found, err)
		}
		total += steps
	}
	lookupSteps, _ := costOf(w.lookup)
	total += lookupSteps
	if total > 4*stateTestRows {
		t.Errorf("%d steps for %d rows", total, stateTestRows)
	}
}

// churn is a register that removes a key, and leaves a gap there, instead of setting it to zero.
type churn struct{ register }

func (m *churn) Apply(rw ReadWriter, g ident.Group, index uint64, data []byte) ([]byte, error) {
	result, err := m.register.Apply(rw, g, index, data)
	if err == nil && result[0] == 0 {
		err = errors.New("apply read another value than the last one written")
	}
	if err != nil || beUint(data[17:25]) != 0 {
		return result, err
	}
	key := registerKey(string(data[25:]))
	for range minGapSteps {
		err = errors.Join(err, rw.Delete(key))
	}
	_, _, getErr := rw.Get(key)
	return result, errors.Join(err, getErr)
}

func TestQueriesSeeRowsThatALogEntryOrASnapshotPutsIntoAGap(t *testing.T) {
	c := newCluster(t, 3, func(_ ident.Node, cfg *Config) {
		cfg.StateMachines = func(ident.Group) StateMachine { return &churn{} }
		cfg.Limits.LogKeepEntries, cfg.Limits.StateMemTable = 8, 256<<10
	})
	c.bootstrap(1, 2, 3)
	c.set(200, 0, "x")
	for _, h := range c.hosts {
		c.until("a query with a gap", func() (known bool) {
			_ = h.View(c.group, func(r Reader) error {
				inner, ok := r.(*reader)
				known = ok && len(inner.gaps) == 1
				return nil
			})
			return known
		})
	}
	lagging := c.follower()
	lagging.down.Store(true)
	behind := c.set(201, 7, "x").Index
	for i := range uint64(100) {
		c.set(i, i+1, "y")
	}
	for _, h := range c.hosts {
		c.until("a log that needs a snapshot", func() bool { return h == lagging || h.cutTo() > behind })
	}
	lagging.down.Store(false)
	c.settled("x", 7, 1, 2, 3)
}

func commandTask(r *replica, index uint64, data []byte) *applyTask {
	entry := &pb.Entry{Index: &index, Data: appendEntryData(nil, entryCommand, 0, data)}
	return &applyTask{r: r, entries: []*pb.Entry{entry}}
}

func TestGapsHoldAcrossSharedAndAbortedBatches(t *testing.T) {
	a := &applier{state: emptyStores(t, vfs.NewMem()).state, metrics: new(metrics)}
	replicas := []*replica{{group: 1, sm: &churn{}}, {group: 2, sm: &churn{}}}
	rng := rand.New(rand.NewPCG(1, 1))
	var index, value [2]uint64
	for range 100 {
		var tasks []*applyTask
		for range 1 + rng.IntN(4) {
			i, next := rng.IntN(2), rng.Uint64N(2)
			index[i]++
			tasks = append(tasks, commandTask(replicas[i], index[i], command(opCAS, 0, value[i], next, "x")))
			value[i] = next
		}
		if rng.IntN(2) == 0 { // a third replica fails, so the batch is discarded and built again
			tasks = append(tasks, commandTask(&replica{group: 3, sm: &churn{}}, 1, []byte("short")))
		}
		mustSucceed(t, a.run(tasks))
		mustSucceed(t, errors.Join(replicas[0].ap.failed, replicas[1].ap.failed))
	}
}

func TestAQueryThatOverlapsACommitUsesNoGaps(t *testing.T) {
	a := &applier{state: emptyStores(t, vfs.NewMem()).state, metrics: new(metrics)}
	r := &replica{group: 1, sm: &churn{}}
	set := func(index, value uint64) error {
		return a.run([]*applyTask{commandTask(r, index, command(opSet, 0, 0, value, "x"))})
	}
	expect := func(when string, want int, acquire func()) {
		if got := r.shared.gapsDuring(acquire); len(got) != want {
			t.Errorf("%s: the gaps are %q, want %d", when, got, want)
		}
	}
	mustSucceed(t, set(1, 0))
	expect("between commits", 1, func() {})
	expect("around a commit", 0, func() { mustSucceed(t, set(2, 0)) })

	a.state.views.mu.Lock() // stops the next commit just after its rows become visible
	done := make(chan error, 1)
	go func() { done <- set(3, 7) }()
	for len(done) == 0 {
		if meta, err := a.state.meta(r.group); err != nil || meta.index == 3 {
			break
		}
		runtime.Gosched()
	}
	expect("inside a commit", 0, func() {})
	a.state.views.mu.Unlock()
	mustSucceed(t, <-done)
}
