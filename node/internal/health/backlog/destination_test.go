package backlog

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/replication"
)

var (
	errSiteDown     = oerr.Errorf("test", oerr.Unavailable, "connection refused")
	errBucketDenied = oerr.Errorf("test", oerr.PreconditionFailed, "access denied")
)

// destination returns the identity of a rule's destination, or "" if that is no news.
type destination func(context.Context, metadata.ReplicationRule) (string, error)

func (r *rig) behave(d destination) { r.destination.Store(&d) }

func (r *rig) answer(err error) {
	r.behave(func(context.Context, metadata.ReplicationRule) (string, error) { return "", err })
}

func (r *rig) verify(ctx context.Context, state *metadata.ReplicationState) (*metadata.ReplicationCommand, error) {
	r.questions.Add(1)
	identity, err := (*r.destination.Load())(ctx, state.Rule)
	if identity == "" || identity == state.Destination {
		return nil, err
	}
	return &metadata.ReplicationCommand{Action: metadata.IdentifyDestination, Destination: identity,
		Progress: progress{Revision: state.Revision}}, err
}

// addIdle adds buckets that have nothing to copy. Each destination has its bucket's name.
func (r *rig) addIdle(target string, n int) {
	r.v.Targets[target] = &cluster.Target{Incarnation: ident.New()}
	for i := range n {
		name := fmt.Sprint(target, i)
		r.create(name, 1)
		r.apply(name, metadata.Command{Op: metadata.OpConfigure, Setting: metadata.SetVersioning,
			Settings: metadata.BucketSettings{Versioning: metadata.VersioningEnabled}})
		rule := &metadata.ReplicationRule{Target: target, Incarnation: r.v.Targets[target].Incarnation, Bucket: name, Author: "root",
			Filters: []metadata.ReplicationFilter{{}}}
		r.apply(name, metadata.Command{Op: metadata.OpSetReplication, Log: metadata.LogCommand{BucketName: name},
			Replication: &metadata.ReplicationCommand{Rule: rule, Document: []byte("<x/>")}})
		log, err := locate(r.v, name)
		r.check(err)
		state, err := r.readState(r.t.Context(), log)
		r.check(err)
		r.apply(name, metadata.Command{Op: metadata.OpReplicationProgress, Replication: &metadata.ReplicationCommand{
			Progress: progress{Revision: state.Revision, WalkID: state.Walk.ID, WalkDone: true}}})
		r.facts = append(r.facts, replication.Fact{Group: 1, Bucket: log.Span.Bucket, Kind: metadata.SubscriberReplication,
			Subscriber: metadata.ReplicationSubscriberName, Target: target})
	}
}

// statesAfter lets time pass, and requires the number of backlogs in each state.
func (r *rig) statesAfter(d time.Duration, want string) {
	r.t.Helper()
	r.elapse(d)
	synctest.Wait()
	states := map[admin.BacklogState]int{}
	r.eachBacklog(r.t.Context(), r.v, r.leads, func(b *admin.Backlog) { states[b.State]++ })
	if got := fmt.Sprint(states); got != "map["+want+"]" {
		r.t.Errorf("after %v: got %s, want %s", d, got, want)
	}
}

func TestAVerdictNeedsAnAnswerFromTheDestination(t *testing.T) {
	withRule(t, func(r *rig) {
		r.commit(progress{WalkDone: true})
		for _, cause := range []error{errSiteDown, errBucketDenied} {
			r.answer(cause)
			p := r.verdict("", "waiting")
			if b := p.Backlog; p.Confirmed || b.State != admin.BacklogFailing || b.LastError != oerr.Message(cause) || len(b.Steps) != 1 {
				t.Errorf("got %+v", p)
			}
		}
		r.answer(nil)
		if p := r.verdict("", "arrived"); !p.Confirmed || p.Backlog.State != admin.BacklogCurrent {
			t.Errorf("got %+v", p)
		}
		r.commit(progress{Retries: owed("k", metadata.RetryRefused, 0)})
		r.verdict("", "attempted")
		r.answer(errSiteDown)
		r.verdict("", "waiting")
	})
}

func TestASiteThatIsShutOutCannotResolve(t *testing.T) {
	withRule(t, func(r *rig) {
		r.commit(progress{WalkDone: true, Retries: owed("k", metadata.RetryConflict, 0)})
		r.answer(errSiteDown)
		_, err := r.ChangeReplication(r.t.Context(), "a", admin.ReplicationSenderWins)
		r.refused(err, oerr.PreconditionFailed, "run the command there")
		r.expect(query{}, "a dr incomplete 0 0")
		r.answer(nil)
		r.change(admin.ReplicationSenderWins, admin.BacklogPending)
	})
}

func TestTheStatusNoticesWhatBecomesOfAnIdleBucketsDestination(t *testing.T) {
	withRig(t, func(r *rig) {
		const soon = checkInterval + 2*sampleInterval
		r.addIdle("dr", 3)
		one := func(identity string, err error) {
			r.behave(func(_ context.Context, rule metadata.ReplicationRule) (string, error) {
				if rule.Bucket == "dr1" {
					return identity, err
				}
				return "", nil
			})
		}
		one("first", nil)
		go r.leader.Run(r.t.Context())
		r.statesAfter(soon, "current:3")
		for _, cause := range []error{errBucketDenied, errSiteDown} {
			one("", cause)
			r.statesAfter(soon, "current:2 failing:1")
			one("first", nil)
			r.statesAfter(sampleInterval, "current:3")
		}
		one("another", nil)
		r.statesAfter(soon, "current:2 walking:1")

		r.answer(errSiteDown)
		r.statesAfter(soon, "failing:3")
		if exported := r.leader.Stats().Backlogs; len(exported) != 3 || exported[2].State != admin.BacklogFailing {
			t.Errorf("the metrics have %+v", exported)
		}
		for i := range 3 {
			_, err := r.ChangeReplication(r.t.Context(), fmt.Sprint("dr", i), admin.ReplicationPause)
			r.check(err)
		}
		r.statesAfter(soon, "paused:3")
		r.questions.Store(0)
		r.elapse(soon)
		if r.questions.Load() > 0 {
			t.Error("a paused bucket's destination was asked")
		}
	})
}

// A node of the reference cluster leads about 420 of 10,000 buckets.
func TestChecksOfManyBucketsAreBoundedAndNoticeALostSiteForAll(t *testing.T) {
	withRig(t, func(r *rig) {
		r.addIdle("dr", 420)
		go r.leader.Run(r.t.Context())
		r.statesAfter(checkInterval+sampleInterval, "current:420")
		r.questions.Store(0)
		r.statesAfter(30*time.Second, "current:420")
		r.answer(errSiteDown)
		r.statesAfter(sampleInterval, "failing:420")
		r.statesAfter(20*time.Second, "failing:420")
		r.answer(nil)
		r.statesAfter(sampleInterval, "current:420")
		if n := r.questions.Load(); n != 60 {
			t.Errorf("%d questions in a minute, want 60", n)
		}
	})
}

func TestATargetThatHangsDelaysNoOther(t *testing.T) {
	withRig(t, func(r *rig) {
		r.addIdle("hangs", 10)
		r.addIdle("denies", 1)
		r.behave(func(ctx context.Context, rule metadata.ReplicationRule) (string, error) {
			if rule.Target == "hangs" {
				retry.Pause(ctx, time.Hour)
			}
			return "", errBucketDenied
		})
		go r.leader.Run(r.t.Context())
		r.statesAfter(checkInterval+2*sampleInterval, "current:10 failing:1")
		r.questions.Store(0)
		r.elapse(sampleInterval)
		synctest.Wait()
		if n := r.questions.Load(); n != 1 {
			t.Errorf("%d questions, want only that to the target that answers", n)
		}
	})
}
