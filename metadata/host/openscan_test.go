package host

import (
	"errors"
	"testing"

	"objstore/internal/ident"
)

func TestAWriteFailsWhileAScanIsOpen(t *testing.T) {
	s := compactedStores(t)
	writes := map[string]func(ReadWriter) error{
		"Set":         func(rw ReadWriter) error { return rw.Set(stateTestKey(0), nil) },
		"Delete":      func(rw ReadWriter) error { return rw.Delete(stateTestKey(0)) },
		"DeleteRange": func(rw ReadWriter) error { return rw.DeleteRange(nil, nil) },
	}
	for name, write := range writes {
		held := fetchFor(t, s, func(rw ReadWriter) { readRows(rw) })
		if len(held.held.ranges) == 0 {
			t.Fatal("no range was read ahead")
		}
		for path, w := range map[string]*writer{"Pebble": newTestWriter(t, s), "prefetch": held} {
			before := readRows(w)
			var scans [2]Iterator
			for i := range scans {
				var err error
				scans[i], err = w.Iter(nil, stateTestKey(3))
				mustSucceed(t, err)
			}
			for i, scan := range scans {
				if err := write(w); !errors.Is(err, errOpenScan) {
					t.Errorf("%s, %s with %d scans closed: %v", path, name, i, err)
				}
				if after := readRows(w); after != before {
					t.Errorf("%s: a refused %s has changed %s to %s", path, name, before, after)
				}
				mustSucceed(t, scan.Close())
			}
			mustSucceed(t, write(w))
			if readRows(w) == before {
				t.Errorf("%s: %s after the scans has changed nothing", path, name)
			}
		}
	}
}

// scanLeaver is a state machine that does not close its scan.
type scanLeaver struct {
	register
	scan Iterator
}

func (m *scanLeaver) Apply(rw ReadWriter, _ ident.Group, _ uint64, _ []byte) (_ []byte, err error) {
	m.scan, err = rw.Iter(nil, nil)
	return nil, err
}

// Otherwise the next command would fail, but only on the replicas that have it in the same batch.
func TestACommandFailsIfItLeavesAScanOpen(t *testing.T) {
	m := new(scanLeaver)
	r := &replica{group: 1, sm: m}
	a := &applier{state: compactedStores(t).state, metrics: new(metrics)}
	mustSucceed(t, a.run([]*applyTask{commandTask(r, 1, nil)}))
	mustSucceed(t, m.scan.Close())
	if !errors.Is(r.ap.failed, errOpenScan) {
		t.Errorf("the replica has the failure %v", r.ap.failed)
	}
}
