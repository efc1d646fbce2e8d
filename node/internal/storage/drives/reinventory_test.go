package drives

import (
	"context"
	"os"
	"sync"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/node/internal/storage/folder"
	"objstore/repair"
)

// gatedRepairer runs each inventory until the test finishes it.
type gatedRepairer struct {
	Repairer
	began  chan struct{}
	finish chan struct{}
}

func (g gatedRepairer) Kick() {}

func (g gatedRepairer) Refill(ctx context.Context, _ ident.Drive, _ ident.Incarnation, _ repair.Place,
	_ func(repair.Tally, repair.Place)) (repair.Tally, error) {
	select {
	case g.began <- struct{}{}:
	case <-ctx.Done():
	}
	select {
	case <-g.finish:
	case <-ctx.Done():
	}
	return repair.Tally{}, ctx.Err()
}

// startCurrent starts a drive that took part in the node's previous run.
func (r *rig) startCurrent() (stop func()) {
	previous := ident.New()
	r.must(folder.WriteState(r.folder.Dir, folder.StartsFile, []ident.ID{previous}))
	stop = r.start()
	r.SetPreviousStart(previous)
	r.publish()
	r.register()
	return stop
}

func (r *rig) wantInventory(when string, unverified, refilling bool) {
	r.t.Helper()
	if info := r.info(); info.Unverified != unverified || info.Refilling != refilling {
		r.t.Fatalf("%s: unverified %t and refilling %t, want %t and %t", when, info.Unverified, info.Refilling, unverified, refilling)
	}
}

func TestAPrecautionaryInventoryLeavesTheDriveComplete(t *testing.T) {
	r := newRig(t)
	stop := r.startCurrent()
	r.wantInventory("at the start", false, false)
	r.RestartInventories("test")
	r.wantInventory("after the request", true, false)
	r.step()
	stop()
	stop = r.startCurrent()
	r.wantInventory("after a restart", true, false)

	d := r.all()[0]
	r.must(d.do(t.Context(), func() error { return d.requestInventory("it is known to lack shards") }))
	r.RestartInventories("test")
	r.step()
	r.wantInventory("with a known loss", false, true)
	stop()
	r.startCurrent()
	r.wantInventory("with a known loss, after a restart", false, true)
}

func TestADriveThatSetsASegmentAsideGetsAnInventory(t *testing.T) {
	r := newRig(t)
	r.startCurrent()()
	r.must(os.WriteFile(r.path("segments", "0000000000000001.seg"), []byte("a damaged header"), 0o600))
	stop := r.startCurrent()
	r.wantInventory("after the damage", true, false)
	stop()
	r.must(os.Remove(r.path(folder.RefillFile)))
	r.startCurrent()
	r.wantInventory("at the next start", false, false)
}

func TestADriveKeepsARequestThatItCannotRecordYet(t *testing.T) {
	r := newRig(t)
	r.startCurrent()
	obstacle := r.path(folder.RefillFile+".tmp", "x")
	r.must(os.MkdirAll(obstacle, 0o700))
	r.RestartInventories("test")
	r.step()
	if r.exists(folder.RefillFile) {
		t.Fatal("the obstacle has no effect")
	}
	r.wantInventory("while the file cannot be written", true, false)
	if r.InventoriesRecorded() {
		t.Error("the request counts as recorded")
	}
	r.must(os.RemoveAll(r.path(folder.RefillFile + ".tmp")))
	r.step()
	if !r.exists(folder.RefillFile) || !r.InventoriesRecorded() {
		t.Error("the request was lost")
	}
}

func TestAnInventoryDoesNotAnswerALaterRequest(t *testing.T) {
	r := newRig(t)
	r.startCurrent()
	gate := gatedRepairer{began: make(chan struct{}), finish: make(chan struct{})}
	tasks, d := NewTasks(r.Manager, gate, "n1", nil), r.all()[0]
	inventory := func(meanwhile func()) {
		var running sync.WaitGroup
		running.Go(func() { _ = tasks.refill(t.Context(), d, r.folder, func(repair.Tally) {}) })
		<-gate.began
		meanwhile()
		gate.finish <- struct{}{}
		running.Wait()
	}
	request := func() {
		r.RestartInventories("test")
		r.step()
	}
	request()
	inventory(request)
	r.wantInventory("after the first inventory", true, false)
	inventory(func() {})
	r.wantInventory("after the second", false, false)
	if r.exists(folder.RefillFile) {
		t.Error("the file is still there")
	}
}

// finishInventory runs the drive's inventory to its end.
func (r *rig) finishInventory() {
	r.t.Helper()
	gate := gatedRepairer{began: make(chan struct{}, 1), finish: make(chan struct{})}
	close(gate.finish)
	r.must(NewTasks(r.Manager, gate, "n1", nil).refill(r.t.Context(), r.all()[0], r.folder, func(repair.Tally) {}))
	r.wantInventory("after the inventory", false, false)
}

func TestCorruptionAfterAnInventoryGetsAnother(t *testing.T) {
	r := newRig(t)
	r.startCurrent()
	r.RestartInventories("test")
	r.step()
	r.finishInventory()
	r.publish(withoutReplica)
	d := r.all()[0]
	r.must(d.do(t.Context(), func() error { return d.closeMetadata(nil) }))
	r.corruptStore()
	r.must(d.do(t.Context(), func() error {
		d.openMetadata()
		return nil
	}))
	r.step()
	r.wantInventory("after the erasure", false, true)
}

func TestOnlyAWholeInventoryCoversALostReplica(t *testing.T) {
	for name, from := range map[string]repair.Place{"whole": {}, "resumed": {Group: 2}} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			note := r.folder.NewRefill()
			note.From = from
			r.must(folder.WriteState(r.folder.Dir, folder.RefillFile, note))
			r.startCurrent()
			r.finishInventory()
			r.publish(func(v *cluster.View) { v.Groups[1].Founders = nil })
			r.wantInventory("after a replica has turned out to be lost", false, name == "resumed")
		})
	}
}
