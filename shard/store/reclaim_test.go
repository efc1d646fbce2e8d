package store

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"testing/synctest"

	"objstore/shard"
)

// manualReclaimer gives an idle drive a reclaimer whose rounds the test runs.
func manualReclaimer(t *testing.T, d *drive) *reclaimer {
	running := d.rec
	d.rec = newReclaimer(d)
	t.Cleanup(func() { d.rec = running })
	return d.rec
}

// putAndDelete leaves a dead record in the active segment, and returns that segment's path.
func (r *rig) putAndDelete() string {
	spec := specOf(1, 4096)
	r.mustPut(spec)
	path := r.state(&spec, false).Path
	must(r.t, r.Delete(testCtx(r.t), []shard.Ref{spec.Ref})[0])
	return path
}

func wantFile(t *testing.T, path string, exists bool) {
	t.Helper()
	if _, err := os.Stat(path); (err == nil) != exists {
		t.Fatalf("%s: %v, expected it to exist: %t", path, err, exists)
	}
}

func TestADeadSegmentStaysWhileSomethingMayNeedIt(t *testing.T) {
	for name, blockedRound := range map[string]func(*testing.T, *rig, *drive){
		"the drive is fenced": func(t *testing.T, r *rig, d *drive) {
			must(t, r.Fence(1, errors.New("injected")))
			d.rec.round()
			must(t, r.Unfence(1))
		},
		"a read outlasts the wait": func(t *testing.T, _ *rig, d *drive) {
			defer d.gate.leave(d.gate.enter())
			synctest.Test(t, func(*testing.T) { d.rec.round() })
		},
		"the index cannot flush": func(_ *testing.T, _ *rig, d *drive) {
			d.index.unflushable.Store(new(error(syscall.ENOSPC)))
			d.rec.round()
			d.index.unflushable.Store(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 1, nil)
			d := r.byID(1)
			rec := manualReclaimer(t, d)
			path := r.putAndDelete()
			must(t, d.roll(false))
			blockedRound(t, r, d)
			wantFile(t, path, true)
			if !rec.round() {
				rec.round()
			}
			wantFile(t, path, false)
		})
	}
}

// Otherwise a crash could bring a record back after its tombstone has gone.
func TestTheIndexForgetsAHoleOnlyAfterASync(t *testing.T) {
	for op, wholeSegment := range map[string]bool{"fdatasync": false, "syncdir": true} {
		t.Run(op, func(t *testing.T) {
			r, fs, _ := faultRig(t, nil)
			d := r.byID(1)
			rec := manualReclaimer(t, d)
			r.putAndDelete()
			if wholeSegment {
				must(t, d.roll(false))
			}
			fs.set(failOn(op, "segments", syscall.ENOSPC))
			for _, want := range []int{1, 0} {
				rec.round()
				if holes, err := d.index.holes(maxHoles); err != nil || len(holes) != want {
					t.Fatalf("%d holes, %v, expected %d", len(holes), err, want)
				}
				fs.set(nil)
			}
		})
	}
}

func TestTheActiveSegmentIsNotDeadEvenIfItIsEmpty(t *testing.T) {
	r := newRig(t, 1, nil)
	d := r.byID(1)
	rec := manualReclaimer(t, d)
	r.putAndDelete()
	must(t, d.findDead([]uint64{d.log.activeNumber()}))
	spec := specOf(1, 4096)
	r.mustPut(spec)
	rec.round()
	r.mustCheck(&spec)
}

// Another drive may be mounted at the path by the time that a hanging device answers.
func TestAnAbandonedDriveRemovesNoFile(t *testing.T) {
	r := newRig(t, 1, nil)
	spec := specOf(1, shard.SegmentLimit)
	r.mustPut(spec)
	d, path := r.byID(1), r.state(&spec, false).Path
	r.close()
	d.abandon()
	if err := d.fs.Remove(path); !errors.Is(err, errRevoked) {
		t.Errorf("got %v, expected a refusal", err)
	}
	wantFile(t, path, true)
}
