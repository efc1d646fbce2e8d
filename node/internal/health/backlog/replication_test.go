package backlog

import (
	"fmt"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

type progress = metadata.ReplicationProgress

// withRule gives bucket a a rule whose first walk has not ended.
func withRule(t *testing.T, test func(*rig)) {
	withRig(t, func(r *rig) {
		r.create("a", 1)
		r.apply("a", metadata.Command{Op: metadata.OpConfigure, Setting: metadata.SetVersioning,
			Settings: metadata.BucketSettings{Versioning: metadata.VersioningEnabled}})
		r.setRule(metadata.ReplicationFilter{})
		test(r)
	})
}

func (r *rig) setRule(filters ...metadata.ReplicationFilter) {
	rule := &metadata.ReplicationRule{Target: "dr", Incarnation: r.v.Targets["dr"].Incarnation, Bucket: "copy", Author: "root", Filters: filters}
	r.apply("a", metadata.Command{Op: metadata.OpSetReplication, Log: metadata.LogCommand{BucketName: "a"},
		Replication: &metadata.ReplicationCommand{Rule: rule, Document: []byte("<x/>")}})
}

func (r *rig) commit(p progress) {
	r.t.Helper()
	a, err := r.GroupQuery(r.t.Context(), 1, &metadata.Query{Op: metadata.QueryReplication, Bucket: r.v.Buckets["a"].ID, Generation: 1})
	r.check(err)
	p.Revision, p.WalkID = a.Replication.State.Revision, a.Replication.State.Walk.ID
	r.apply("a", metadata.Command{Op: metadata.OpReplicationProgress, Replication: &metadata.ReplicationCommand{Progress: p}})
}

// verdict requires "arrived", "attempted" or "waiting".
func (r *rig) verdict(mark, want string) admin.ReplicationProgress {
	r.t.Helper()
	p, err := r.ReplicationProgress(r.t.Context(), "a", mark)
	r.check(err)
	if p.Arrived != (want == "arrived") || p.Attempted == (want == "waiting") {
		r.t.Errorf("got %+v, want %s", p, want)
	}
	return p
}

func (r *rig) change(op admin.ReplicationOp, want admin.BacklogState) {
	r.t.Helper()
	if b, err := r.ChangeReplication(r.t.Context(), "a", op); err != nil || b.State != want {
		r.t.Errorf("%s: got %+v, %v, want %s", op, b, err, want)
	}
}

func owed(key string, reason metadata.RetryReason, position uint64) []metadata.Retry {
	return []metadata.Retry{{Key: key, Reason: reason, Position: position, Error: "no"}}
}

func TestAMarkArrivesOnlyAfterWalksGapsAndRetries(t *testing.T) {
	withRule(t, func(r *rig) {
		r.verdict("", "waiting")
		r.commit(progress{WalkDone: true})
		r.verdict("", "arrived")
		version := r.put("a")
		mark := r.verdict("", "waiting").Mark
		r.overflow("a")
		r.verdict(mark, "waiting")
		r.expect(query{}, "a dr walking 0 1")
		r.commit(progress{WalkDone: true, Retries: owed("k", metadata.RetryCopying, 1)})
		r.verdict(mark, "waiting")
		r.expect(query{}, "a dr pending 1 0")
		for _, step := range []struct {
			progress
			retrying, blocked uint64
		}{
			{progress{Retries: owed("k", metadata.RetryRefused, 1)}, 1, 0},
			{progress{Retries: owed("k", metadata.RetryConflict, 1)}, 0, 1},
			{progress{Resolved: []string{"k"}, Skipped: []metadata.SkippedVersion{{Key: "k", Version: version}}}, 0, 1},
		} {
			r.commit(step.progress)
			if p := r.verdict(mark, "attempted"); p.Retrying != step.retrying || p.Blocked != step.blocked || p.Backlog.Failed != 1 {
				t.Errorf("after %+v: got %+v", step, p)
			}
		}
		r.change(admin.ReplicationResync, admin.BacklogWalking)
		r.verdict(mark, "waiting")
		r.commit(progress{WalkDone: true})
		r.verdict(mark, "arrived")
		r.expect(query{}, "a dr current 0 0")

		// Later writes do not matter, whatever becomes of them.
		r.put("a")
		r.put("a")
		r.commit(progress{Cursor: 2, Retries: owed("k", metadata.RetryRefused, 2)})
		r.overflow("a")
		r.put("a")
		r.verdict(mark, "arrived")
	})
}

func TestNothingHasArrivedAtANewAddressOrAfterARecovery(t *testing.T) {
	withRule(t, func(r *rig) {
		r.commit(progress{WalkDone: true})
		r.change(admin.ReplicationPause, admin.BacklogPaused)
		mark := r.verdict("", "arrived").Mark
		r.change(admin.ReplicationResume, admin.BacklogCurrent)

		old := r.v.Targets["dr"]
		r.v.Targets["dr"] = &cluster.Target{Incarnation: ident.New()}
		r.verdict(mark, "waiting")
		delete(r.v.Targets, "dr")
		_, err := r.ReplicationProgress(r.t.Context(), "a", mark)
		r.refused(err, oerr.NoSuchEntity, "target add")
		r.v.Targets["dr"] = old

		r.v.Recovery = &cluster.Recovery{Began: 5}
		if b := r.verdict("", "waiting").Backlog; b.PausedBy != admin.PausedByRecovery {
			t.Errorf("got %+v", b)
		}
		r.change(admin.ReplicationResync, admin.BacklogPaused)
		r.change(admin.ReplicationResume, admin.BacklogWalking)
		r.commit(progress{WalkDone: true})
		r.verdict("", "arrived")
		_, err = r.ReplicationProgress(r.t.Context(), "a", mark)
		r.refused(err, oerr.Conflict, "recovery")
	})
}

func TestAMarkEndsWithItsRule(t *testing.T) {
	withRule(t, func(r *rig) {
		ctx := r.t.Context()
		r.commit(progress{WalkDone: true})
		mark := r.verdict("", "arrived").Mark
		_, err := r.ReplicationProgress(ctx, "a", mark+"9")
		r.refused(err, oerr.InvalidArgument, "last change")
		r.setRule(metadata.ReplicationFilter{}) // the same again
		r.verdict(mark, "arrived")
		r.setRule(metadata.ReplicationFilter{Prefix: "narrower/"})
		_, err = r.ReplicationProgress(ctx, "a", mark)
		r.refused(err, oerr.Conflict, "replaced")
		r.setRule()
		if b := r.verdict("", "waiting").Backlog; b.PausedBy != admin.PausedByRule {
			t.Errorf("got %+v", b)
		}

		r.apply("a", metadata.Command{Op: metadata.OpSetReplication, Log: metadata.LogCommand{BucketName: "a"}, Replication: &metadata.ReplicationCommand{}})
		_, err = r.ReplicationProgress(ctx, "a", mark)
		r.refused(err, oerr.NoSuchEntity, "deleted")
		_, err = r.ReplicationFailures(ctx, "a", "")
		r.refused(err, oerr.NoSuchEntity, "PutBucketReplication")
		_, err = r.ChangeReplication(ctx, "a", admin.ReplicationPause)
		r.refused(err, oerr.NoSuchEntity, "PutBucketReplication")
		_, err = r.ChangeReplication(ctx, "a", "stop")
		r.refused(err, oerr.InvalidArgument, "pause")
	})
}

func TestPagesListEachFailureButNoLongCopy(t *testing.T) {
	withRule(t, func(r *rig) {
		const keys = 450
		p := progress{Retries: owed("large", metadata.RetryCopying, 0), Skipped: []metadata.SkippedVersion{{Key: "k", Version: r.put("a")}}}
		for i := range keys {
			p.Retries = append(p.Retries, owed(fmt.Sprint(i), metadata.RetryRefused, 0)...)
		}
		r.commit(p)
		var all []admin.ReplicationFailure
		pages := 0
		for after := ""; pages == 0 || after != ""; pages++ {
			page, err := r.ReplicationFailures(r.t.Context(), "a", after)
			r.check(err)
			all, after = append(all, page.Failures...), page.Next
		}
		if pages != 3 || len(all) != keys+1 || all[keys].VersionID != p.Skipped[0].Version.String() {
			t.Errorf("got %d failures in %d pages", len(all), pages)
		}
		_, err := r.ReplicationFailures(r.t.Context(), "a", "7.")
		r.refused(err, oerr.InvalidArgument, "cursor")
	})
}
