package repair

import (
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// replicateAll gives the bucket a rule for the target dr, and records that everything has been copied.
func (r *lifecycleRig) replicateAll(prefix string) {
	r.do(testBucket, &metadata.Command{Op: metadata.OpSetReplication, Replication: &metadata.ReplicationCommand{
		Rule: &metadata.ReplicationRule{Target: "dr", Bucket: "copy", Author: "ann", Filters: []metadata.ReplicationFilter{{Prefix: prefix}}}}})
	a, err := r.router.Query(r.t.Context(), testBucket, &metadata.Query{Op: metadata.QueryReplication})
	if err != nil {
		r.t.Fatal(err)
	}
	s := &a.Replication.State
	r.do(testBucket, &metadata.Command{Op: metadata.OpReplicationProgress, Replication: &metadata.ReplicationCommand{
		Progress: metadata.ReplicationProgress{Revision: s.Revision, WalkID: s.Walk.ID, WalkDone: true}}})
}

func TestNothingExpiresWhileTheReplicationStateIsUnknown(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.fill(testBucket, "", 1)
		r.setRules(testBucket, expireAtOnce)
		r.pages.fail(metadata.QueryRetries, oerr.Unavailable)
		r.scanner(1).round(t.Context())
		r.expectVersions(testBucket, 1)
		r.pages.heal()
		r.scanner(1).round(t.Context())
		r.expectVersions(testBucket, 0)
	})
}

func TestReplicatedVersionsDoNotExpireWhileTheirCopiesProveNothing(t *testing.T) {
	current := func(v *cluster.View) {
		v.Targets = map[string]*cluster.Target{"dr": {}}
		v.Recovery = nil
	}
	for name, outdate := range map[string]func(*cluster.View){
		"ended recovery": func(v *cluster.View) { v.Recovery = &cluster.Recovery{Began: 1} },
		"new address":    func(v *cluster.View) { v.Targets = map[string]*cluster.Target{"dr": {Incarnation: ident.New()}} },
		"removed target": func(v *cluster.View) { v.Targets = nil },
	} {
		t.Run(name, func(t *testing.T) {
			withLifecycleRig(t, func(_ *testing.T, r *lifecycleRig) {
				r.source.Edit(current)
				r.configure(testBucket, metadata.SetVersioning, metadata.BucketSettings{Versioning: metadata.VersioningEnabled})
				r.fill(testBucket, "in/", 2)
				r.fill(testBucket, "out/", 1)
				r.replicateAll("in/")
				r.source.Edit(outdate)
				r.setRules(testBucket, "<Prefix></Prefix>"+expireAtOnce)
				r.run()
				pass(5 * time.Second)
				r.expectVersions(testBucket, 4) // only out/ has a delete marker
				r.source.Edit(current)
				pass(61 * time.Minute)
				r.expectVersions(testBucket, 6)
			})
		})
	}
}
