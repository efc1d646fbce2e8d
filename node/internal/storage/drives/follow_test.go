package drives

import (
	"os"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
	"objstore/shard"
)

func TestTheStoreFollowsFencesInTheClusterMap(t *testing.T) {
	fenced := driveIs(cluster.DriveFenced, 1)
	active := driveIs(cluster.DriveActive, 1)
	replaced := driveIs(cluster.DriveActive, 2)
	type edits = []func(*cluster.View)
	loseSuperblock := func(r *rig) { r.must(os.Truncate(r.path("shardstore"), 0)) }
	for name, tc := range map[string]struct {
		damage   func(*rig)
		maps     edits // seen before the node registers
		state    string
		reported bool
	}{
		"fenced":                           {maps: edits{fenced}, state: "fenced"},
		"lifted before the node registers": {maps: edits{fenced, active}, state: "active"},
		"replaced":                         {maps: edits{fenced, replaced}, state: "fenced"},
		"removed":                          {maps: edits{fenced, driveIs(cluster.DriveRemoved, 1)}, state: "fenced"},
		"a metadata failure outlasts a replayed lift": {maps: edits{fenced, active}, state: "fenced", reported: true,
			damage: func(r *rig) {
				r.must(folder.WriteState(r.folder.Dir, folder.FencedFile, map[ident.Drive]string{1: "input/output error"}))
			}},
		"a failure is not reported against the replacement": {damage: loseSuperblock, maps: edits{replaced}, state: "failed"},
		"a failed drive is reported again after a lift":     {damage: loseSuperblock, maps: edits{fenced, active}, state: "failed", reported: true},
		"a damaged identity is matched by its path": {maps: edits{active}, state: "failed", reported: true,
			damage: func(r *rig) { r.must(os.Truncate(r.path(cluster.IdentityFile), 0)) }},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			if tc.damage != nil {
				tc.damage(r)
			}
			r.start()
			for _, edit := range tc.maps {
				r.publish(edit)
			}
			state, early := r.info().State, r.sent(cluster.OpDriveState)
			r.register()
			if reported := r.sent(cluster.OpDriveState); state != tc.state || early || reported != tc.reported {
				t.Errorf("%s, reported before registration %t and after it %t; want %s, false and %t", state, early, reported, tc.state, tc.reported)
			}
		})
	}
}

// A node may start with a new drive before it has heard that the old one was replaced.
func TestTheFenceOfADriveDoesNotApplyToItsReplacement(t *testing.T) {
	v := &cluster.View{Drives: map[ident.Drive]*cluster.Drive{2: {ID: 2, Incarnation: 1, State: cluster.DriveFenced}}}
	for incarnation, want := range map[ident.Incarnation]bool{1: true, 2: false} {
		if got := fencedIn(v, folder.Folder{Identity: cluster.Identity{Drive: 2, Incarnation: incarnation}}); got != want {
			t.Errorf("incarnation %d, with 1 fenced: %t, want %t", incarnation, got, want)
		}
	}
}

func TestAMetadataFailureConcernsItsIncarnationOnly(t *testing.T) {
	for _, tc := range []struct {
		failed, now ident.Incarnation
		want        bool
	}{{1, 1, true}, {1, 2, false}, {2, 2, true}, {2, 3, false}, {2, 1, false}, {12, 2, false}} {
		r := newRig(t)
		stop := r.start()
		r.addFailures(folder.Failures{7: {Incarnation: tc.failed, Number: 1, Metadata: true}})
		r.saveFailures()
		r.must(os.Remove(r.path(folder.FailuresFile))) // older releases have only the other file
		stop()
		restarted := New(Config{}, []folder.Entry{{Folder: r.folder}})
		if got := restarted.failure(folder.Folder{Identity: cluster.Identity{Drive: 7, Incarnation: tc.now}}, 0) != nil; got != tc.want {
			t.Errorf("a failure of incarnation %d, at incarnation %d: fenced %t, want %t", tc.failed, tc.now, got, tc.want)
		}
	}
}

// After a crash, the first map that a node sees may predate the replacement of its drive.
func TestAReplacedFolderIsClosedOnceTheNodeHasCaughtUp(t *testing.T) {
	r := newRig(t)
	r.start()
	r.publish()
	r.register()
	r.publish(driveIs(cluster.DriveActive, 2))
	drives, warnings := r.Status()
	if len(drives) != 0 || len(r.Open()) != 0 || len(r.hosts.Of(0)) != 0 || len(warnings) != 1 || !strings.Contains(warnings[0], "old copy") {
		t.Errorf("drives %+v, warnings %q", drives, warnings)
	}
}

func TestAVanishedFolderStopsItsReplicas(t *testing.T) {
	r := newRig(t)
	r.start()
	r.publish()
	r.register()
	r.must(os.Rename(r.folder.Dir, t.TempDir()+"/away"))
	r.await("the fence", func() bool { return r.sent(cluster.OpDriveState) })
	if info := r.info(); len(r.hosts.Of(0)) != 0 || !info.Unreadable || !strings.Contains(info.Cause, "unmounted") {
		t.Errorf("%d hosts are open; the drive is %+v", len(r.hosts.Of(0)), info)
	}
}

// putShard writes a shard with one append.
func (r *rig) putShard(length uint64) (shard.Ref, error) {
	ctx, data := r.t.Context(), make([]byte, length)
	ref := shard.Ref{Drive: 1, Incarnation: 1, Epoch: r.View().Epoch, Blob: ident.New()}
	w, err := r.cfg.Shards.Create(ctx, shard.Spec{Ref: ref, K: 1, CellSize: 1 << 20, Length: length, BodyLen: length, Attempt: 1})
	r.must(err)
	if err = w.Append(ctx, nil, data, shard.AppendCRCs(nil, ref.Blob, 0, 0, data)); err == nil {
		_, err = w.Commit(ctx)
	}
	return ref, err
}

func TestRecordsOfOneMiBNeedBothTheClustersLevelAndTheFolders(t *testing.T) {
	for _, tc := range []struct{ folder, cluster uint32 }{{5, 5}, {6, 5}, {5, 6}, {6, 6}} {
		r := newRig(t)
		stop := r.start()
		r.publish(func(v *cluster.View) { v.Format = tc.folder })
		if tc.folder < tc.cluster { // so that the folder cannot be raised
			r.must(os.WriteFile(r.path(cluster.IdentityFile), nil, 0o600))
		}
		r.publish(func(v *cluster.View) { v.Format = tc.cluster })
		ref, err := r.putShard(shard.SegmentLimit)
		r.must(err)
		info, err := r.cfg.Shards.Stat(t.Context(), ref, false)
		r.must(err)
		if isRecord := info.Offset > 0; isRecord != (min(tc.folder, tc.cluster) >= format.MiBRecords) {
			t.Errorf("with the levels %+v, the shard is in %s", tc, info.Path)
		}
		stop()
	}
}

func TestAFailedDriveIsClosedWhenItIsUnmounted(t *testing.T) {
	r := newRig(t)
	r.start()
	r.publish()
	r.must(os.RemoveAll(r.path("shards")))
	r.must(os.WriteFile(r.path("shards"), nil, 0o600)) // no shard file can be created now
	_, err := r.putShard(2 * shard.SegmentLimit)
	r.step()
	if err == nil || r.info().State != "fenced" || r.info().Unreadable {
		t.Fatalf("after the write, which ended with %v, the drive is %+v", err, r.info())
	}
	r.must(os.Rename(r.folder.Dir, t.TempDir()+"/away"))
	r.step()
	if !r.info().Unreadable {
		t.Errorf("the drive is still open: %+v", r.info())
	}
}

func TestAFolderThatMissedARunGetsAnInventory(t *testing.T) {
	r := newRig(t)
	run := func(previous ident.ID) (start ident.ID, refilling bool) {
		defer r.start()()
		r.SetPreviousStart(previous)
		r.publish()
		return r.cfg.StartID, r.info().Refilling
	}
	first, refilling := run(ident.New()) // an older release wrote no record
	if refilling {
		t.Error("an inventory without any record of earlier starts")
	}
	if _, refilling = run(first); refilling {
		t.Error("an inventory after an ordinary restart")
	}
	if _, refilling = run(first); refilling {
		t.Error("an inventory after a start that never registered")
	}
	if _, refilling = run(ident.New()); !refilling || !r.exists(folder.RefillFile) {
		t.Error("no inventory although the node has run without this folder")
	}
}

func TestFoldersFollowTheClustersFormatLevel(t *testing.T) {
	r := newRig(t)
	r.start()
	for _, level := range []uint32{format.Oldest, format.Newest} {
		r.publish(func(v *cluster.View) { v.Format = level })
		if _, id, err := folder.Check(r.folder.Dir); err != nil || id.Format != level {
			t.Errorf("at level %d the folder has format %d: %v", level, id.Format, err)
		}
	}
}

func TestAReplacementPathWithDotDotIsRefused(t *testing.T) {
	_, err := new(Tasks).Replace(t.Context(), &cluster.Drive{State: cluster.DriveRemoved}, "/mnt/link/../new", nil)
	if !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), "symbolic links") {
		t.Errorf("got %v", err)
	}
}

func TestTheIndexCacheIsDividedAmongTheDrives(t *testing.T) {
	for _, tc := range []struct {
		cacheMiB, wantMiB int64
		drives            int
	}{{8, 8, 4}, {64, 8, 1}, {24 << 10, 128, 12}} {
		if got := indexCacheBytes(&config.Settings{MetaCacheBytes: tc.cacheMiB << 20}, tc.drives) >> 20; got != tc.wantMiB {
			t.Errorf("%+v: got %d MiB", tc, got)
		}
	}
}

func TestForgettingAnOldReplacementKeepsTheNewOne(t *testing.T) {
	r := newRig(t)
	r.start()
	next := folder.Replacement{Drive: 2, Incarnation: 3, Path: "/third"}
	r.must(r.saveReplacement(t.Context(), "/second", &folder.Replacement{Drive: 2, Incarnation: 2, Path: "/second"}))
	r.must(r.saveReplacement(t.Context(), next.Path, &next))
	r.must(r.forget(newDrive(r.Manager, folder.Entry{Folder: folder.Folder{Dir: "/second"}, Added: true})))
	var saved []folder.Replacement
	if err := folder.ReadState(r.folder.Dir, folder.ReplacementsFile, &saved); err != nil || len(saved) != 1 || saved[0] != next {
		t.Errorf("saved %v, %v", saved, err)
	}
}
