package host

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"objstore/internal/ident"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// scriptMachine is a state machine whose commands are seeds of random reads and writes. What it writes
// depends on what it has read. An empty command fails after its writes.
type scriptMachine struct {
	register
	keys int
	seen map[uint64]string // by index, all that the last Apply has read
}

func (m *scriptMachine) Apply(rw ReadWriter, _ ident.Group, index uint64, data []byte) ([]byte, error) {
	seen, err := m.play(rw, data)
	m.seen[index] = seen
	return nil, err
}

func (m *scriptMachine) rehearse(_ ident.Group, _ uint64, data []byte) []func(ReadWriter) {
	return []func(ReadWriter){func(rw ReadWriter) { _, _ = m.play(rw, data) }}
}

func (m *scriptMachine) play(rw ReadWriter, data []byte) (string, error) {
	if len(data) == 0 {
		return "", errors.Join(rw.Set(stateTestKey(0), nil), errors.New("an empty command"))
	}
	rng := rand.New(rand.NewPCG(beUint(data), 1))
	pick := func() []byte { return append(stateTestKey(rng.IntN(m.keys)), "\x00\x00"[:rng.IntN(3)]...) } // with immediate successors
	var seen []byte
	var errs error
	for range 1 + rng.IntN(6) {
		a, b := pick(), pick()
		if string(a) > string(b) {
			a, b = b, a
		}
		var err error
		switch op := rng.IntN(200); {
		case op < 50:
			err = rw.Set(pick(), fmt.Appendf(nil, "%x %d", data, len(seen))[:rng.IntN(2)*18])
		case op < 75:
			err = rw.Delete(pick())
		case op < 78: // enough tombstones for a gap
			for range minGapSteps {
				err = errors.Join(err, rw.Delete(a))
			}
		case op < 80:
			err = rw.DeleteRange(a, b)
		case op < 140:
			value, exists, getErr := rw.Get(pick())
			seen, err = fmt.Appendf(seen, "%q %t;", value, exists), getErr
		default:
			seeks := map[int][]byte{rng.IntN(16): pick(), rng.IntN(16): pick()}
			seen, err = appendScan(seen, rw, a, [][]byte{b, b, nil}[op%3], []int{0, 1, 1, 2, 3, 7, 1000}[op%7], seeks)
		}
		errs = errors.Join(errs, err)
	}
	return string(seen), errs
}

// appendScan makes up to that many moves. Those whose numbers are in seeks are seeks.
func appendScan(seen []byte, r Reader, lower, upper []byte, moves int, seeks map[int][]byte) ([]byte, error) {
	it, err := r.Iter(lower, upper)
	if err != nil {
		return seen, err
	}
	for i := range moves {
		var ok bool
		if seek := seeks[i]; seek != nil {
			ok = it.SeekGE(seek)
		} else {
			ok = it.Next()
		}
		if !ok {
			break
		}
		seen = fmt.Appendf(seen, "%q=%q,", it.Key(), it.Value())
	}
	return append(seen, ';'), it.Close()
}

// scriptedHost applies scripts to two groups.
type scriptedHost struct {
	*applier
	replicas [2]*replica
	machines [2]*scriptMachine
}

func newScriptedHost(t *testing.T, keys int) *scriptedHost {
	h := &scriptedHost{applier: &applier{state: emptyStores(t, vfs.NewMem()).state, metrics: new(metrics)}}
	for i := range h.replicas {
		h.machines[i] = &scriptMachine{keys: keys, seen: map[uint64]string{}}
		h.replicas[i] = &replica{group: ident.Group(i + 1), sm: h.machines[i]}
	}
	return h
}

// applyRandom applies one batch, in which the groups take turns, and returns what they have read.
func (h *scriptedHost) applyRandom(t *testing.T, seed, batch uint64) string {
	rng := rand.New(rand.NewPCG(seed, batch))
	index := [2]uint64{h.replicas[0].ap.meta.index, h.replicas[1].ap.meta.index}
	var tasks []*applyTask
	for range 1 + rng.IntN(24) {
		i := rng.IntN(2)
		index[i]++
		tasks = append(tasks, commandTask(h.replicas[i], index[i], binary.BigEndian.AppendUint64(nil, rng.Uint64())))
	}
	if rng.IntN(4) == 0 { // a third replica fails, so the batch is discarded and built again
		failing := &replica{group: 3, sm: &scriptMachine{seen: map[uint64]string{}}}
		tasks = slices.Insert(tasks, rng.IntN(len(tasks)+1), commandTask(failing, 1, nil))
	}
	clear(h.machines[0].seen)
	clear(h.machines[1].seen)
	mustSucceed(t, h.run(tasks))
	mustSucceed(t, errors.Join(h.replicas[0].ap.failed, h.replicas[1].ap.failed))
	return fmt.Sprint(h.machines[0].seen, h.machines[1].seen, hashOfRows(t, h.state, 1), hashOfRows(t, h.state, 2))
}

func TestRandomBatchesReadAndWriteTheSameWithPrefetch(t *testing.T) {
	seed := testrand.Seed(t)
	batches := uint64(120)
	if testing.Short() {
		batches = 30
	}
	for i, keys := range []int{2, 8, 30, 400} {
		plain, ahead := newScriptedHost(t, keys), newScriptedHost(t, keys)
		ahead.prefetch = fixedPrefetcher(ahead.machines[0].rehearse, 1+i)
		for batch := range batches {
			if got, want := ahead.applyRandom(t, seed, batch), plain.applyRandom(t, seed, batch); got != want {
				t.Fatalf("%d keys, batch %d:\nwith    %s\nwithout %s", keys, batch, got, want)
			}
		}
	}
}

// fetchFor returns a writer with the answers of these rehearsals in group 1.
func fetchFor(t *testing.T, s *stores, rehearsals ...func(ReadWriter)) *writer {
	p := fixedPrefetcher(func(ident.Group, uint64, []byte) []func(ReadWriter) { return rehearsals }, 1)
	task := commandTask(&replica{group: 1}, 1, nil)
	w := newTestWriter(t, s)
	*w.held, _ = p.fetch(s.state.db, []unit{{task, task.entries}})
	return w
}

// readRows looks up the first row of compactedStores, and scans for the first two.
func readRows(r Reader) string {
	value, exists, getErr := r.Get(stateTestKey(0))
	scanned, scanErr := appendScan(nil, r, nil, stateTestKey(3), 3, nil)
	return fmt.Sprintf("%s %t %v %s %v", value, exists, getErr, scanned, scanErr)
}

func TestAFailedReadInARehearsalIsNotHeldAsAbsent(t *testing.T) {
	var failing atomic.Bool
	s := compactedStoresOn(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") && failing.Load() {
			return syscall.EMFILE
		}
		return nil
	})))
	failing.Store(true)
	var rehearsed string
	w := fetchFor(t, s, func(rw ReadWriter) { rehearsed = readRows(rw) })
	failing.Store(false)
	if strings.Count(rehearsed, syscall.EMFILE.Error()) < 2 {
		t.Fatalf("the rehearsal read %s, want two errors", rehearsed)
	}
	if got, want := readRows(w), readRows(newTestWriter(t, s)); got != want {
		t.Errorf("apply read %s, want %s", got, want)
	}
}

func TestAPanicInARehearsalChangesNothing(t *testing.T) {
	s := compactedStores(t) // closing it fails if an iterator is still open
	w := fetchFor(t, s, func(rw ReadWriter) {
		readRows(rw)
		_, _ = rw.Iter(nil, nil)
		panic("in a rehearsal")
	})
	if got, want := readRows(w), readRows(newTestWriter(t, s)); got != want {
		t.Errorf("apply read %s, want %s", got, want)
	}

	a := &applier{state: s.state, metrics: new(metrics)}
	a.prefetch = fixedPrefetcher(func(ident.Group, uint64, []byte) []func(ReadWriter) { panic("in Rehearse") }, 1)
	task := commandTask(&replica{group: 2, sm: &register{}}, 1, command(opSet, 0, 0, 1, "x"))
	mustSucceed(t, errors.Join(a.run([]*applyTask{task}), task.err))
}

func TestRehearsalsHoldABoundedNumberOfBytes(t *testing.T) {
	s := compactedStores(t)
	for name, read := range map[string]func(ReadWriter, []byte) error{
		"lookups": func(rw ReadWriter, key []byte) error {
			_, _, err := rw.Get(key)
			return err
		},
		"scans": func(rw ReadWriter, key []byte) error {
			_, err := appendScan(nil, rw, key, append(key, 0), 1, nil)
			return err
		},
	} {
		w := fetchFor(t, s, func(rw ReadWriter) {
			for i := range 2 * maxHeldBytes >> 12 {
				_ = read(rw, fmt.Appendf(nil, "%4096d", i))
			}
		})
		if held := len(w.held.points) + 2*len(w.held.ranges); held == 0 || held<<12 > maxHeldBytes {
			t.Errorf("%s: %d keys of 4 KiB are held", name, held)
		}
	}
}

func TestAHeldRangeIsShortAndAScanContinuesBehindIt(t *testing.T) {
	s := compactedStores(t)
	w := fetchFor(t, s, func(rw ReadWriter) { _, _ = appendScan(nil, rw, nil, nil, stateTestRows, nil) })
	for _, added := range []int{0, 2 * maxRangeRows} {
		for i := range added {
			mustSucceed(t, w.Set(stateTestKey(2*(added-i)-1), nil))
		}
		if len(w.held.ranges) != 1 || len(w.held.ranges[0].rows) > maxRangeRows {
			t.Fatalf("after %d writes, the held ranges are %q", added, w.held.ranges)
		}
		if keys, _ := keysIn(t, w, nil, nil, nil, 2*stateTestRows); len(keys) != stateTestRows+added || !slices.IsSorted(keys) {
			t.Errorf("after %d writes, a scan returns %d rows", added, len(keys))
		}
	}
}

func TestTheApplierStillFindsGapsWithPrefetch(t *testing.T) {
	s := emptyStores(t, vfs.NewMem())
	deleted := newTestWriter(t, s)
	for i := range 2 * minGapSteps {
		mustSucceed(t, errors.Join(deleted.Delete(stateTestKey(i)), deleted.Delete([]byte("current"))))
	}
	mustSucceed(t, s.state.commit(deleted.b.Batch))
	read := func(rw ReadWriter) {
		_, _, _ = rw.Get([]byte("current"))
		_, _ = appendScan(nil, rw, []byte("row"), nil, 1, nil)
	}
	w := fetchFor(t, s, read, read)
	read(w)
	if len(w.gaps) != 2 {
		t.Errorf("the gaps are %q, want one for the lookup and one for the scan", w.gaps)
	}
}

func TestPrefetchNeedsSpareCoresOrColdRows(t *testing.T) {
	for _, tc := range []struct {
		rehearsals, spare int
		cold              bool
		want              int
	}{
		{128, 0, false, 0}, {128, 3, false, 0}, {128, 8, false, 4}, {128, 62, false, maxWarmWorkers},
		{7, 62, false, 0}, {8, 62, false, 2},
		{1, 62, true, 0}, {2, 0, true, 2}, {10000, 0, true, maxColdWorkers},
	} {
		if got := prefetchWorkers(tc.rehearsals, tc.cold, func() int { return tc.spare }); got != tc.want {
			t.Errorf("%+v: got %d workers", tc, got)
		}
	}
}

func TestRowsAreColdWhileReadsKeepWaiting(t *testing.T) {
	var cold bool
	p := prefetcher{rehearse: (&scriptMachine{}).rehearse, workers: func(_ int, isCold bool) int {
		cold = isCold
		return 0
	}}
	for i, step := range []struct {
		readCounts
		want bool
	}{
		{readCounts{reads: 7, waits: 1}, false},
		{readCounts{reads: 900, waits: 2}, false},
		{readCounts{reads: 900, waits: 18}, true},
		{readCounts{reads: 1e6, waits: 1e6}, true},
		{readCounts{reads: 900}, true},
		{readCounts{reads: 9000}, false},
	} {
		p.observe(step.readCounts)
		p.fetch(nil, nil)
		if cold != step.want {
			t.Errorf("step %d: cold is %t", i, cold)
		}
	}
}

func TestBusyCoresAreNotSpare(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	if spare := spareCores(); spare != 0 {
		t.Errorf("%d of 2 cores are spare", spare)
	}
	runtime.GOMAXPROCS(8)
	testwait.Until(t, "spare cores in an idle process", func() bool { return spareCores() >= 4 })
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	for range 8 {
		wg.Go(func() {
			for !stop.Load() {
			}
		})
	}
	testwait.Until(t, "no spare core in a busy process", func() bool { return spareCores() == 0 })
}

func TestWaitsForTheDriveCountWhoeverReads(t *testing.T) {
	for workers := range 2 {
		s := compactedStoresOn(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			for began := time.Now(); op.Kind == errorfs.OpFileReadAt && time.Since(began) < 2*minDriveWait; {
			}
			return nil
		})))
		m := &rowReader{}
		a := &applier{state: s.state, metrics: new(metrics), prefetch: fixedPrefetcher(m.rehearse, workers)}
		mustSucceed(t, a.run([]*applyTask{commandTask(&replica{group: 1, sm: m}, 1, nil)}))
		if a.prefetch.coldness == 0 {
			t.Errorf("%d workers: no wait was observed", workers)
		}
	}
}

// rowReader is a state machine that only calls readRows.
type rowReader struct{ register }

func (*rowReader) Apply(rw ReadWriter, _ ident.Group, _ uint64, _ []byte) ([]byte, error) {
	return []byte(readRows(rw)), nil
}

func (*rowReader) rehearse(ident.Group, uint64, []byte) []func(ReadWriter) {
	return []func(ReadWriter){func(rw ReadWriter) { readRows(rw) }}
}

func TestAHostAsksForTheRehearsalsOfItsCommands(t *testing.T) {
	var asked atomic.Uint64
	c := newCluster(t, 1, func(_ ident.Node, cfg *Config) {
		cfg.Rehearse = func(_ ident.Group, index uint64, _ []byte) []func(ReadWriter) {
			asked.Store(index)
			return nil
		}
	})
	c.bootstrap(1)
	if index := c.set(1, 1, "x").Index; asked.Load() != index {
		t.Errorf("it asked for entry %d, want %d", asked.Load(), index)
	}
}
