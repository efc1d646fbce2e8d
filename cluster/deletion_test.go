package cluster

import (
	"testing"
	"time"

	"objstore/internal/edge/bucketpin"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func TestAnEmptyBucketIsDeletedOnlyByARequestForThatBucket(t *testing.T) {
	w, g := quiet(t)
	deps, now := BucketDeps{Source: g, Spans: g}, time.Unix(0, 0)
	c, err := NewController(ControllerConfig{BucketDeps: deps, Replicas: noChanges{}, Lister: g,
		Leading: func() bool { return true }, Now: func() time.Time { return now }})
	if err != nil {
		t.Fatal(err)
	}
	var b *Bucket
	w.run([]func(){func() { b, err = CreateBucket(t.Context(), deps, "abc", "root") }})
	if err != nil {
		t.Fatal(err)
	}
	for range DefaultGroupCount + 1 {
		now = now.Add(max(spanCheckInterval, halfDoneGrace))
		w.run([]func(){func() { c.Pass(t.Context()) }})
	}
	if w.view.Buckets["abc"] == nil {
		t.Fatal("the controller deleted an active bucket")
	}
	for _, authorized := range []ident.ID{ident.New(), b.ID} { // an earlier bucket had the same name
		ctx := &bucketpin.Context{Context: t.Context()}
		bucketpin.Pin(ctx, "abc", authorized)
		w.run([]func(){func() { err = DeleteBucket(ctx, deps, "abc") }})
		gone := w.view.Buckets["abc"] == nil
		if want := authorized == b.ID; gone != want || (err == nil) != want {
			t.Fatalf("deleted: %t, %v, want %t", gone, err, want)
		}
	}
}

// Reports are counted, so any other would stand in for that of a group which still has shards there.
func TestOnlyMetadataGroupsFinishAMoveOrARetirement(t *testing.T) {
	d, old := withOldProfile(t)
	d.ok(d.startCommand(0, 0, 5, MoveBalance))
	d.ok(Command{Op: OpRetireProfile, Profile: old})
	epoch := d.s.View().Epoch
	for _, report := range []Command{d.finishCommand(1, 0, 0), {Op: OpFinishRetirement, Profile: old, Epoch: epoch}} {
		for _, report.Group = range []ident.Group{0, 3} {
			d.refusedUnchanged(string(report.Op), oerr.InvalidArgument, report)
		}
		for _, report.Group = range []ident.Group{1, 2} {
			d.ok(report)
		}
	}
	if p := d.s.View().PGs[0]; p.State != PGRetired {
		t.Errorf("after both groups have reported: %+v", p)
	}
}

func TestAPlacementGroupRetiresOnlyAfterARecoveryAndThenForGood(t *testing.T) {
	d, old := withOldProfile(t)
	d.ok(Command{Op: OpRetireProfile, Profile: old})
	report := Command{Op: OpFinishRetirement, Profile: old, Group: 1, Epoch: d.s.View().Epoch}
	d.ok(report)
	report.Group = 2
	d.ok(Command{Op: OpSetSetting, Settings: map[string]string{SettingRecovery: "open"}})
	d.refusedUnchanged("the last report", oerr.PreconditionFailed, report)
	d.ok(Command{Op: OpSetSetting, Settings: map[string]string{SettingRecovery: ""}})
	d.ok(report)

	// The profile returns, and its second retirement is cancelled.
	d.ok(Command{Op: OpAddPGs, PGs: []PG{{ID: 5, Set: 5, Profile: old, Drives: []ident.Drive{1, 2, 3, 4}}}})
	d.ok(Command{Op: OpRetireProfile, Profile: old})
	d.ok(Command{Op: OpReopenProfile, Profile: old})
	if pgs := d.s.View().PGs; pgs[0].State != PGRetired || pgs[5].State != PGOpen {
		t.Errorf("the old group is %+v, and the new one %+v", pgs[0], pgs[5])
	}
}
