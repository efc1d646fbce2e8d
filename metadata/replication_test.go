package metadata

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

func newReplicableGroup(t testing.TB) *group {
	g := newGroup(t, hosttest.NewRows())
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	return g
}

// newReplicatedGroup has a rule for all keys, whose walk has ended.
func newReplicatedGroup(t testing.TB) *group {
	g := newReplicableGroup(t)
	g.setRule(ruleFor(""))
	g.catchUp()
	return g
}

func ruleFor(prefixes ...string) *ReplicationRule {
	r := &ReplicationRule{Target: "dr", Incarnation: testID('I', 0), Bucket: "copy", Author: "ann"}
	for _, prefix := range prefixes {
		r.Filters = append(r.Filters, ReplicationFilter{prefix, true})
	}
	return r
}

func ruleCommand(r *ReplicationRule) *Command {
	return &Command{Op: OpSetReplication, Replication: &ReplicationCommand{Rule: r}}
}

func progressCommand(p ReplicationProgress) *Command {
	return &Command{Op: OpReplicationProgress, Replication: &ReplicationCommand{Progress: p}}
}

func (g *group) setRule(r *ReplicationRule) { g.must(ruleCommand(r)) }

func (g *group) control(c ReplicationCommand) {
	g.must(&Command{Op: OpControlReplication, Replication: &c})
}

func (g *group) replicationState() *ReplicationState {
	if a := g.ask(&Query{Op: QueryReplication}).Replication; a != nil {
		return &a.State
	}
	return nil
}

// progress returns a command for the present revision, which also moves the cursor to the end.
func (g *group) progress(p ReplicationProgress) *Command {
	s := g.replicationState()
	p.Revision, p.Cursor = s.Revision, s.End
	return progressCommand(p)
}

func (g *group) catchUp(retries ...Retry) {
	g.must(g.progress(ReplicationProgress{WalkID: g.replicationState().Walk.ID, WalkDone: true, Retries: retries}))
}

func (g *group) dropLog() { g.must(&Command{Op: OpTrimLog, Log: LogCommand{KeepBytes: 1}}) }

func (g *group) newVersion(key string) VersionID {
	r := g.must(g.inline(key, "x"))
	return r.VersionID()
}

func (g *group) statusOf(key string, id VersionID) ReplicationStatus {
	return orZero(g.ask(&Query{Op: QueryGetVersion, Key: key, Target: id}).Replication).Status
}

// expectStatus takes the states of all versions, in the order of a listing.
func (g *group) expectStatus(want string) {
	g.t.Helper()
	var got []string
	for _, e := range g.ask(&Query{Op: QueryVersions, Max: MaxListKeys}).Versions {
		got = append(got, g.statusOf(e.Key, e.VersionID()).String())
	}
	if strings.Join(got, ",") != want {
		g.t.Fatalf("the versions are %q, expected %s", got, want)
	}
}

func TestNewTagsAndLocksMakeAReplicatedVersionPending(t *testing.T) {
	g := newReplicatedGroup(t)
	g.configure(EnableLock, BucketSettings{})
	r := g.must(g.uploadParts("k", Upload{}, chunkParts+1))
	g.newVersion("k")
	g.expectStatus("PENDING,PENDING")
	g.catchUp()
	for _, op := range []Op{OpSetTags, OpSetRetention, OpSetLegalHold} {
		c := Command{Op: op, Key: "k", Target: r.VersionID(), Tags: []Pair{{"a", "b"}}, Lock: Lock{Retention{Governance, 5000}, HoldOn}}
		g.must(new(c))
		g.expectStatus("COMPLETED,PENDING")
		g.catchUp()
		g.must(new(c)) // changes nothing, so nothing is logged
		g.expectStatus("COMPLETED,COMPLETED")
	}
}

func TestRepairKeepsTheReplicationStatus(t *testing.T) {
	g := newReplicatedGroup(t)
	blob := g.blob(1)
	g.must(g.big("k", blob))
	g.must(&Command{Op: OpLanded, Epoch: 1, Landings: []Landing{{Key: "k", Blob: blob.ID, Digest: 1}}})
	if missing := g.ask(&Query{Op: QueryGet, Key: "k"}).Version.Parts[0].Blob.Missing; missing != 0 {
		t.Fatalf("shards %#x are still missing", missing)
	}
	g.expectStatus("PENDING")
}

func TestARetryRowLeavesReplicatedVersionsAlone(t *testing.T) {
	g := newReplicatedGroup(t)
	for range 4 {
		g.newVersion("k")
	}
	g.catchUp(Retry{Key: "k", Reason: RetryCopying, Position: 2})
	g.expectStatus("PENDING,PENDING,PENDING,COMPLETED")
	if s := g.replicationState(); !s.Arrived(1) || s.Attempted(2) {
		t.Errorf("while copying: %+v", s)
	}
	g.catchUp(Retry{Key: "k", Reason: RetryRefused, Position: 4, FirstSeq: 3, LastSeq: 3, Since: 2000, Error: strings.Repeat("€", 999)})
	g.expectStatus("COMPLETED,FAILED,COMPLETED,COMPLETED")
	if s := g.replicationState(); s.Refused != (RetryTotal{1, 2, 1000}) || !s.Attempted(4) || s.Arrived(2) {
		t.Errorf("after a refusal: %+v", s)
	}
	if text := g.ask(&Query{Op: QueryRetries}).Replication.Retries[0].Error; text != strings.Repeat("€", MaxRetryError/3) {
		t.Errorf("stored the error %q", text)
	}
}

func TestOnlyAWiderReplicationRuleStartsAWalk(t *testing.T) {
	g := newReplicableGroup(t)
	g.newVersion("a")
	g.newVersion("b")
	g.setRule(ruleFor(""))
	g.catchUp(Retry{Key: "b", Reason: RetryConflict})
	same := ruleFor("b", "")
	same.Author = "bob"
	g.setRule(same)
	g.expectStatus("COMPLETED,FAILED")
	g.setRule(ruleFor("a"))
	g.expectStatus("COMPLETED,")
	if s := g.replicationState(); !s.Arrived(s.End) {
		t.Errorf("a key outside the rule is still owed: %+v", s)
	}
	g.setRule(ruleFor("a", "b"))
	g.expectStatus("PENDING,PENDING")
}

func TestAReplicationWalkEndsDespiteGapsAndNewKeys(t *testing.T) {
	g := newReplicableGroup(t)
	g.newVersion("a")
	g.newVersion("b")
	g.setRule(ruleFor(""))
	first := g.replicationState().Walk.ID
	for _, key := range []string{"a", "b"} {
		c := g.progress(ReplicationProgress{WalkID: first, WalkAfter: key})
		g.newVersion("new " + key)
		g.dropLog()
		g.must(c)
	}
	g.expectStatus("COMPLETED,COMPLETED,PENDING,PENDING")
	for _, want := range [][]string{{"a", "b"}, {"new a", "new b"}} {
		if got := g.ask(&Query{Op: QueryWalk}).Replication.Keys; !slices.Equal(got, want) {
			t.Errorf("the walk has %q, expected %q", got, want)
		}
		g.catchUp()
		g.refused(oerr.PreconditionFailed, g.progress(ReplicationProgress{WalkID: first, WalkDone: true}))
	}
	g.expectStatus("COMPLETED,COMPLETED,COMPLETED,COMPLETED")
}

func TestEachOverflowOfTheLogStartsAReplicationWalk(t *testing.T) {
	for _, limitFirst := range []bool{true, false} {
		g := newReplicatedGroup(t)
		lowerLimit := ruleCommand(ruleFor(""))
		lowerLimit.Log.LimitBytes = MinLogLimit
		if limitFirst {
			g.must(new(*lowerLimit))
		}
		for range 70 {
			g.newVersion(strings.Repeat("k", MaxKeyLen))
		}
		g.must(lowerLimit)
		if g.replicationState().Cursor == 0 {
			t.Fatal("the log did not overflow")
		}
		g.expectStatus("PENDING" + strings.Repeat(",PENDING", 69))
	}
}

func TestUnreplicatedVersionsDoNotExpire(t *testing.T) {
	for name, release := range map[string]func(*group){
		"copied":        func(g *group) { g.must(g.progress(ReplicationProgress{Resolved: []string{"k", "m"}})) },
		"rule deleted":  func(g *group) { g.setRule(nil) },
		"rule narrowed": func(g *group) { g.setRule(ruleFor("other")) },
	} {
		g := newReplicatedGroup(t)
		old := g.newVersion("k")
		current := g.newVersion("k")
		marker := g.must(&Command{Op: OpDelete, Key: "m"})
		expire := func(when string, kept bool) {
			r := g.must(&Command{Op: OpExpire, LifecycleID: g.setLifecycle("rules"), Expirations: []Expiration{
				{Kind: ExpireNoncurrent, Key: "k", ID: old.ID, Seq: old.Seq, Successor: current.Seq, Tags: TagsHash(nil)},
				{Kind: ExpireMarker, Key: "m", ID: marker.Version, Seq: marker.Seq, Tags: TagsHash(nil)},
				{Kind: ExpireCurrent, Key: "k", ID: current.ID, Seq: current.Seq, Tags: TagsHash(nil)}}})
			if !slices.Equal(r.Live, []bool{kept, kept, kept}) {
				t.Fatalf("%s: kept %v, expected all %t", when, r.Live, kept)
			}
		}
		expire("in the log", true)
		g.dropLog()
		expire("behind a gap", true)
		g.catchUp(Retry{Key: "k", Reason: RetryRefused}, Retry{Key: "m", Reason: RetryCopying})
		expire("to be retried", true)
		release(g)
		expire(name, false)
		if name == "copied" { // the new marker is the third change of its command
			s := g.replicationState()
			g.must(progressCommand(ReplicationProgress{Revision: s.Revision, Cursor: s.End - 1}))
			g.expectStatus("PENDING,COMPLETED")
		}
	}
}

func TestReplicationNeedsVersioning(t *testing.T) {
	g := newReplicatedGroup(t)
	suspended := BucketSettings{Versioning: VersioningSuspended}
	g.refused(oerr.InvalidBucketState, &Command{Op: OpConfigure, Setting: SetVersioning, Settings: suspended})
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	g.setRule(nil)
	g.configure(SetVersioning, suspended)
	g.refused(oerr.InvalidBucketState, ruleCommand(ruleFor("")))
}

func TestOnlyResumingRestartsReplicationAfterARecovery(t *testing.T) {
	g := newReplicatedGroup(t)
	g.newVersion("k")
	g.catchUp()
	for _, action := range []ReplicationAction{PauseReplication, ResumeReplication} {
		g.control(ReplicationCommand{Action: action})
		if s := g.replicationState(); s.Stopped(0) != (action == PauseReplication) || s.Walk.Active() {
			t.Fatalf("after action %d: %+v", action, s)
		}
	}
	const recovery = 77
	g.must(&Command{Op: OpSetReplication, Replication: &ReplicationCommand{Rule: ruleFor(""), Recovery: recovery}})
	g.control(ReplicationCommand{Action: ResyncReplication, Recovery: recovery})
	g.catchUp()
	if !g.replicationState().Stopped(recovery) {
		t.Fatal("replication continues after a recovery")
	}
	g.control(ReplicationCommand{Action: ResumeReplication, Recovery: recovery})
	if s := g.replicationState(); s.Stopped(recovery) || s.RestoredBefore != 2 {
		t.Fatalf("after resuming: %+v", s)
	}
	g.expectStatus("PENDING")
}

func TestFullRetryRowsStopReplicationButSkippedVersionsDoNot(t *testing.T) {
	g := newReplicatedGroup(t)
	var rows []Retry
	for i := range MaxRetries {
		rows = append(rows, Retry{Key: fmt.Sprintf("r%05d", i), Reason: RetryRefused, Since: 1})
	}
	revision := g.replicationState().Revision
	for page := range slices.Chunk(rows, MaxProgressRows) {
		revision = g.must(progressCommand(ReplicationProgress{Revision: revision, Retries: page})).Seq
	}
	skipped := []SkippedVersion{{"k", g.newVersion("k"), "out of order"}}
	extra := []Retry{{Key: "x", Reason: RetryRefused}, {Key: "y", Reason: RetryRefused}}
	before := g.replicationState()
	g.refused(oerr.QuotaExceeded, g.progress(ReplicationProgress{Retries: extra, Resolved: []string{"r00000", "r00000", "absent"}}))
	var listed []Retry
	for a := (&Answer{Truncated: true}); a.Truncated; listed = append(listed, a.Replication.Retries...) {
		a = g.ask(&Query{Op: QueryRetries, After: a.Next})
	}
	if after := g.replicationState(); !reflect.DeepEqual(after, before) || !slices.Equal(listed, rows) {
		t.Fatalf("a refusal left %d rows and %+v, expected %+v", len(listed), after, before)
	}
	g.must(g.progress(ReplicationProgress{Retries: extra, Resolved: []string{"r00000", "r00001"}, Skipped: skipped}))
	g.expectStatus("FAILED")
}

func TestVersionsThatReplicationSkipsAreListedWhileTheyExist(t *testing.T) {
	g := newReplicatedGroup(t)
	put := g.inline("k", "")
	put.Version.Encryption = Encryption{Mode: SSEC, Salt: sse.Salt{1}, KeyID: testID('K', 1)}
	r := g.must(put)
	g.newVersion("k")
	g.catchUp()
	g.expectStatus("COMPLETED,FAILED")
	skipped := SkippedVersion{"k", r.VersionID(), "SSE-C"}
	for _, want := range [][]Retry{{{Key: "k", Reason: RetrySkipped, Since: 1000, Error: "SSE-C", Version: skipped.Version}}, nil} {
		g.must(g.progress(ReplicationProgress{Skipped: []SkippedVersion{skipped, skipped}}))
		if a := g.ask(&Query{Op: QueryRetries, WithBody: true}).Replication; !slices.Equal(a.Retries, want) || a.State.Skipped != uint64(len(want)) {
			t.Fatalf("got %+v, expected %+v", a, want)
		}
		g.must(&Command{Op: OpDeleteVersion, Key: "k", Target: skipped.Version})
	}
}

func TestADeletedBucketLeavesNoReplicationRows(t *testing.T) {
	g := newReplicatedGroup(t)
	g.catchUp(Retry{Key: "k", Reason: RetryRefused})
	g.must(&Command{Op: OpSealSpan})
	g.must(&Command{Op: OpDropSpan})
	err := scan(g.store, []byte{groupSpan}, []byte{groupData + 1}, func(key, _ []byte) (bool, error) {
		return false, fmt.Errorf("row %q is left", key)
	})
	if err != nil {
		t.Error(err)
	}
}

func TestReplicationStartsAfreshAtAnotherDestination(t *testing.T) {
	for _, edit := range []func(*ReplicationRule){
		func(r *ReplicationRule) { r.Target = "other" },
		func(r *ReplicationRule) { r.Incarnation = testID('I', 1) },
		func(r *ReplicationRule) { r.Bucket = "other" },
	} {
		g, rule := newReplicatedGroup(t), ruleFor("")
		g.newVersion("k")
		g.catchUp()
		edit(rule)
		g.setRule(rule)
		g.expectStatus("PENDING")
	}
}

func TestANarrowerReplicationRuleForgetsSkippedVersions(t *testing.T) {
	g := newReplicatedGroup(t)
	g.must(g.progress(ReplicationProgress{Skipped: []SkippedVersion{{Key: "k", Version: g.newVersion("k")}}}))
	g.setRule(ruleFor("other"))
	if a := g.ask(&Query{Op: QueryRetries, WithBody: true}).Replication; len(a.Retries) > 0 || a.State.Skipped > 0 {
		t.Errorf("still listed: %+v", a)
	}
}

func TestAReplicationWalkDoesNotSearchAVeryLongHistory(t *testing.T) {
	g := newReplicableGroup(t)
	g.setRule(ruleFor(""))
	for range 2*MaxListKeys + 1 {
		g.must(&Command{Op: OpDelete, Key: "k"})
	}
	if keys := g.ask(&Query{Op: QueryWalk}).Replication.Keys; !slices.Equal(keys, []string{"k"}) {
		t.Errorf("the walk has %q", keys)
	}
}

func TestStaleReplicationProgressIsRefused(t *testing.T) {
	g := newReplicatedGroup(t)
	g.newVersion("k")
	for _, meanwhile := range []func(){
		func() {}, // only the new leader's progress
		func() { g.control(ReplicationCommand{Action: ResyncReplication}) },
		func() {
			g.setRule(nil)
			g.setRule(ruleFor(""))
		},
	} {
		stale := g.progress(ReplicationProgress{Resolved: []string{"k"}})
		meanwhile()
		g.catchUp(Retry{Key: "k", Reason: RetryRefused})
		g.refused(oerr.PreconditionFailed, stale)
		g.refused(oerr.PreconditionFailed, &Command{Op: OpControlReplication,
			Replication: &ReplicationCommand{Action: RetargetReplication, Progress: stale.Replication.Progress}})
		g.expectStatus("FAILED")
	}
}
