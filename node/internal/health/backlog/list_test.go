package backlog

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

type query = admin.BacklogQuery

func TestAnyNodeShowsTheLeadersErrorUntilItsCauseEnds(t *testing.T) {
	withRig(t, func(r *rig) {
		r.create("a", 1, "bus", "hook")
		r.put("a")
		r.fail("a", "hook")
		r.elapse(time.Minute)
		r.expect(query{}, "a bus pending 1 0; a hook failing 1 0")
		r.expect(query{Kind: admin.BacklogReplication}, "")
		if b := r.list(query{Bucket: "a"}).Backlogs[1]; b.AgeSeconds != 60 || b.FailingSeconds != 60 || b.LastError != "refused" || b.LogBytes == 0 {
			t.Errorf("got %+v", b)
		}
		r.facts[0].FailingSince = time.Time{}
		delete(r.v.Targets, "bus")
		r.expect(query{}, "a bus failing 1 0; a hook pending 1 0")
	})
}

func TestASilentGroupIsUnknown(t *testing.T) {
	withRig(t, func(r *rig) {
		ctx := r.t.Context()
		r.create("a", 1, "hook")
		r.create("b", 2, "hook")
		r.silent = 1
		r.expect(query{}, "b hook current 0 0; unknown 1")
		r.expect(query{Bucket: "a"}, "unknown 1")
		r.expect(query{Bucket: "b"}, "b hook current 0 0")
		r.expect(query{Bucket: "gone"}, "unknown 1")
		_, err := r.BucketsUsing(ctx, "bus")
		r.refused(err, oerr.Unavailable, "group 1")
		_, err = r.AcknowledgeMissed(ctx, "a", "")
		r.refused(err, oerr.Unavailable, "group 1")
		_, err = r.ReplicationProgress(ctx, "a", "")
		r.refused(err, oerr.Unavailable, "")
		if !r.Summary(ctx, r.v).Incomplete {
			t.Error("the summary is complete")
		}

		r.silent = 0
		if names, err := r.BucketsUsing(ctx, "hook"); err != nil || !slices.Equal(names, []string{"a", "b"}) || r.Summary(ctx, r.v).Incomplete {
			t.Errorf("got %v, %v, or an incomplete summary", names, err)
		}
		_, err = r.Backlogs(ctx, query{Bucket: "gone"})
		r.refused(err, oerr.NoSuchBucket, "gone")
		r.leads = []ident.Group{1} // nobody reports the errors of group 2
		r.expect(query{}, "a hook current 0 0; unknown 2")
	})
}

func TestPagesListEachBacklogOnce(t *testing.T) {
	for _, inFirstGroup := range []int{0, pageLogs - 1, pageLogs, pageLogs + 1} {
		withRig(t, func(r *rig) {
			const total = 2*pageLogs + 5
			for i := range total {
				r.create(fmt.Sprint("b", i), ident.Group(1+flag(i >= inFirstGroup)), "hook")
			}
			seen := map[string]bool{}
			for after, more := "", true; more; more = after != "" {
				page := r.list(query{After: after})
				for _, b := range page.Backlogs {
					if seen[b.Bucket] || len(page.Backlogs) >= 2*pageLogs {
						r.t.Fatalf("%s is repeated, or its page of %d is too long", b.Bucket, len(page.Backlogs))
					}
					seen[b.Bucket] = true
				}
				after = page.Next
			}
			if len(seen) != total {
				t.Errorf("listed %d of %d", len(seen), total)
			}
		})
	}
}

func TestMissedEventsStayUntilAcknowledgedEvenInADeletedBucket(t *testing.T) {
	withRig(t, func(r *rig) {
		acknowledge := func(target string, want uint64) {
			if done, err := r.AcknowledgeMissed(r.t.Context(), "a", target); err != nil || done.Missed != want {
				t.Errorf("target %q: got %+v, %v", target, done, err)
			}
		}
		for _, name := range []string{"a", "b"} {
			r.create(name, 1, "bus", "hook")
			r.put(name)
			r.overflow(name)
		}
		_, err := r.AcknowledgeMissed(r.t.Context(), "a", "dr")
		r.refused(err, oerr.NoSuchEntity, "notification status")
		acknowledge("Bus", 1)
		r.remove("a")
		r.expect(query{Bucket: "a"}, "a (deleted) bus pending 1 0; a (deleted) hook incomplete 1 1")
		r.create("a", 2)
		acknowledge("", 1)
		acknowledge("", 0)
		r.expect(query{Bucket: "b"}, "b bus incomplete 0 1; b hook incomplete 0 1")
	})
}

func TestAcknowledgeTakesAnARN(t *testing.T) {
	withRig(t, func(r *rig) {
		r.create("a", 1, "bus", "hook")
		r.put("a")
		r.overflow("a")
		_, err := r.AcknowledgeMissed(r.t.Context(), "a", "arn:objstore:sqs:::webhook")
		r.refused(err, oerr.InvalidArgument, "not the ARN of a target")
		_, err = r.AcknowledgeMissed(r.t.Context(), "a", "arn:objstore:sqs::hook:webhook")
		r.check(err)
		r.expect(query{}, "a bus incomplete 0 1; a hook current 0 0")
	})
}

func TestADeletedBucketIsDistinctFromANewOneOfItsName(t *testing.T) {
	withRig(t, func(r *rig) {
		r.create("a", 1, "hook")
		r.put("a")
		r.remove("a")
		r.create("a", 2, "bus")
		r.expect(query{Bucket: "a"}, "a bus current 0 0")
		r.expect(query{}, "a bus current 0 0; a (deleted) hook pending 2 0")
		if names, err := r.BucketsUsing(r.t.Context(), "hook"); err != nil || !slices.Equal(names, []string{"a (deleted)"}) {
			t.Errorf("got %q, %v", names, err)
		}
	})
}

func FuzzCursorsAndMarks(f *testing.F) {
	for _, seed := range []string{"", "1.00ff", "1.0", "-1.", "abc.0.7", ".."} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if part, after, err := parseCursor(text); err == nil {
			if p, a, err := parseCursor(formatCursor(part, after)); err != nil || p != part || a != after {
				t.Errorf("the cursor became %d, %q, %v", p, a, err)
			}
		}
		if m, err := parseMark(text); err == nil {
			if again, err := parseMark(m.String()); err != nil || again != m {
				t.Errorf("the mark became %v, %v", again, err)
			}
		}
	})
}
