package condition_test

import (
	"context"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/edge/arn"
	"objstore/internal/format"
	"objstore/node/internal/health/condition"
)

// backlogs implements control.Backlogs.
type backlogs []admin.Backlog

func (backlogs) Delivering() bool { return false }

func (list backlogs) Summary(context.Context, *cluster.View) (sum condition.Backlogs) {
	for _, b := range list {
		condition.JudgeBacklog(&b)
		sum.Add(&b)
	}
	return sum
}

func TestBacklogsAreReportedWithoutMakingTheClusterUnhealthy(t *testing.T) {
	s := caseSim(t, func(s *sim) { s.reform(format.Newest, 4, 2, 2) })
	s.backlogs = backlogs{{}}
	if s.info().Backlogs != nil {
		t.Error("a cluster without targets asked for its backlogs")
	}
	s.apply(cluster.Command{Op: cluster.OpPutTarget, Target: &cluster.Target{Name: "dr", Kind: arn.S3, URL: "https://dr.example", Sealed: "x"}})
	const copies, events = admin.BacklogReplication, admin.BacklogNotification
	for _, tc := range []struct {
		admin.Backlog
		kind    admin.FindingKind
		command string
	}{
		{admin.Backlog{Kind: copies, Pending: 9, AgeSeconds: 899, LastError: "long ago", Walk: &admin.ReplicationWalk{}}, "", ""},
		{admin.Backlog{Kind: copies, Pending: 1, AgeSeconds: 1, FailingSeconds: 1}, "", ""},
		{admin.Backlog{Kind: copies, PausedBy: admin.PausedByRule}, "", ""},
		{admin.Backlog{Kind: events, Pending: 1, AgeSeconds: 60, FailingSeconds: 1, LastError: "no\nforged"}, admin.KindBacklogStuck, "target check dr"},
		{admin.Backlog{Kind: copies, Pending: 1, AgeSeconds: 900}, admin.KindBacklogStuck, "target list"},
		{admin.Backlog{Kind: copies, TargetMissing: true}, admin.KindBacklogStuck, "target add --help"},
		{admin.Backlog{Kind: copies, PausedBy: admin.PausedByRecovery, AgeSeconds: 900}, admin.KindReplicationPaused, "replication resume a"},
		{admin.Backlog{Kind: copies, Failed: 2}, admin.KindReplicationFailed, "replication failed a"},
		{admin.Backlog{Kind: copies, Gaps: 1, Missed: 5}, admin.KindBacklogGap, "replication wait a"},
		{admin.Backlog{Kind: events, Gaps: 1, Missed: 5}, admin.KindBacklogGap, "notification acknowledge a dr"},
		{admin.Backlog{Kind: events}, "", ""},
	} {
		tc.Target, s.backlogs = "dr", nil
		for _, tc.Bucket = range []string{"b", "a", "c"} {
			s.backlogs = append(s.backlogs, tc.Backlog)
		}
		info, text := s.info(), s.text()
		found := info.Health.All()
		ok := len(found) == 0
		if tc.kind != "" {
			ok = len(found) == 1 && found[0].Kind == tc.kind && strings.HasSuffix(info.Health.NextAction, "objstore admin "+tc.command) &&
				strings.Contains(info.Health.Summary, "one of 3")
		}
		if !ok || info.Health.Status != admin.HealthHealthy || info.Backlogs.Targets[0].Pending != 3*tc.Pending ||
			!strings.Contains(text, "3 buckets to dr") || strings.Contains(text, "\nforged") {
			t.Errorf("%+v:\n%s", tc, text)
		}
	}
}

// After a failover, the old site is shut out on purpose. If it is let in early, its unsent deletes remove the live site's files.
func TestAFailingReplicationsAdviceExceptsAFailover(t *testing.T) {
	for kind, want := range map[admin.BacklogKind]bool{admin.BacklogReplication: true, admin.BacklogNotification: false} {
		b := admin.Backlog{Kind: kind, Bucket: "photos", Target: "dr", Pending: 1, FailingSeconds: 60}
		condition.JudgeBacklog(&b)
		if len(b.Steps) != 1 || strings.Contains(b.Steps[0].Text, "failed over") != want {
			t.Errorf("%s: %+v", kind, b.Steps)
		}
	}
}
