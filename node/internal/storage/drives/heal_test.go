package drives

import (
	"os"
	"path/filepath"
	"testing"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/node/internal/storage/folder"
)

// corruptStore zeroes the manifest of the closed metadata store, and leaves a file by which that store can be recognized.
func (r *rig) corruptStore() {
	r.t.Helper()
	manifests, err := filepath.Glob(r.path(folder.MetaDir, "state", "MANIFEST-*"))
	if err != nil || len(manifests) == 0 {
		r.t.Fatalf("no manifest: %v", err)
	}
	for _, m := range manifests {
		r.must(os.WriteFile(m, make([]byte, 100), 0o600))
	}
	r.must(os.WriteFile(r.path(folder.MetaDir, "witness"), nil, 0o600))
}

func startCorrupt(t *testing.T) *rig {
	r := newRig(t)
	r.start()()
	r.corruptStore()
	r.start()
	return r
}

func withoutReplica(v *cluster.View) { v.Groups[1].Replicas = v.Groups[1].Replicas[1:] }

func TestACorruptStoreIsErasedOnlyAfterItsReplicasHaveLeft(t *testing.T) {
	r := startCorrupt(t)
	r.publish(withoutReplica) // an old map, replayed from the log
	r.publish()
	r.register()
	if info := r.info(); !r.sent(cluster.OpRetireReplicas) || !r.exists(folder.MetaDir, "witness") || info.State != "active" || info.MetadataFault == "" {
		t.Fatalf("while the group lists the replica: commands %v, drive %+v", r.commands, info)
	}
	r.publish(withoutReplica)
	if info := r.info(); r.exists(folder.MetaDir, "witness") || info.MetadataFault != "" || !info.Refilling || r.sent(cluster.OpDriveState) {
		t.Errorf("after the removal: commands %v, drive %+v", r.commands, info)
	}
}

func TestTheOnlyVoterIsNeverRetired(t *testing.T) {
	r := startCorrupt(t)
	r.publish(func(v *cluster.View) { v.Groups[1].Replicas = v.Groups[1].Replicas[:1] })
	r.register()
	if r.sent(cluster.OpRetireReplicas) || !r.exists(folder.MetaDir, "witness") {
		t.Errorf("commands %v", r.commands)
	}
}

func TestBeforeTheUpgradeIsFinalizedACorruptStoreIsLeftAlone(t *testing.T) {
	r := startCorrupt(t)
	r.publish(func(v *cluster.View) { v.Format = format.Serving - 1 })
	r.register()
	if len(r.commands) > 0 || !r.exists(folder.MetaDir, "witness") {
		t.Errorf("the store was erased, or the node sent the commands %v", r.commands)
	}
	r.publish(func(v *cluster.View) { v.Format = format.Serving })
	if !r.sent(cluster.OpRetireReplicas) {
		t.Errorf("after finalizing, the node sent the commands %v", r.commands)
	}
}

func TestADriveThatKeepsCorruptingItsMetadataIsFenced(t *testing.T) {
	r := startCorrupt(t)
	r.publish(withoutReplica)
	r.register()
	d := r.all()[0]
	for round := 1; round <= maxErasures; round++ {
		if r.sent(cluster.OpDriveState) || r.exists(folder.MetaDir, "witness") {
			t.Fatalf("after %d erasures: commands %v", round, r.commands)
		}
		r.must(d.do(t.Context(), func() error { return d.closeMetadata(nil) }))
		r.corruptStore()
		r.must(d.do(t.Context(), func() error {
			d.openMetadata()
			return nil
		}))
		r.step()
	}
	if !r.sent(cluster.OpDriveState) {
		t.Errorf("no fence after %d erasures", maxErasures)
	}
}

func TestAReplicaThatHasDisappearedIsRetired(t *testing.T) {
	r := newRig(t)
	r.start()
	r.publish()
	r.register()
	if r.sent(cluster.OpRetireReplicas) {
		t.Fatal("a founder was retired before it was created")
	}
	r.publish(func(v *cluster.View) { v.Groups[1].Founders = nil })
	if !r.sent(cluster.OpRetireReplicas) || !r.info().Refilling {
		t.Errorf("commands %v, drive %+v", r.commands, r.info())
	}
}
