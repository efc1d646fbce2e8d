package host

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/ident"
)

// keysIn returns up to limit keys of a range, and the steps that Pebble took.
func keysIn(t *testing.T, r Reader, lower, upper []byte, limit int) (keys []string, steps int) {
	t.Helper()
	it, err := r.Iter(lower, upper)
	mustSucceed(t, err)
	for len(keys) < limit && it.Next() {
		keys = append(keys, string(it.Key()))
	}
	if inner, ok := it.(*iterator); ok {
		steps = stepsOf(inner.it)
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
		for step := range 2000 {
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
				got, _ = keysIn(t, w, []byte(min(a, b)), []byte(max(a, b)), 3)
				want, _ = keysIn(t, &plain, []byte(min(a, b)), []byte(max(a, b)), 3)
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
		first, steps := keysIn(t, w, []byte("row"), nil, 1)
		mustSucceed(t, errors.Join(w.Delete(stateTestKey(i)), w.Set(current, nil), w.Delete(current)))
		_, found, err := w.Get(current)
		if err != nil || found || !slices.Equal(first, []string{string(stateTestKey(i))}) {
			t.Fatalf("step %d: first row %q, found %t, %v", i, first, found, err)
		}
		total += steps
	}
	if total += stepsOf(w.lookup); total > 4*stateTestRows {
		t.Errorf("%d steps for %d rows", total, stateTestRows)
	}
}

// churn is a register that removes a key, and leaves a gap there, instead of setting it to zero.
type churn struct{ register }

func (m *churn) Apply(rw ReadWriter, g ident.Group, index uint64, data []byte) ([]byte, error) {
	result, err := m.register.Apply(rw, g, index, data)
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
