package condition

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"objstore/admin"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/cli/terminal"
)

const (
	failingAfter = 5 * time.Second  // a shorter failure, such as one lost response, is no finding
	behindAfter  = 15 * time.Minute // as in the alert ObjstoreBacklogOld
)

// backlogProblem is one thing that can be wrong with a backlog. They are ordered by urgency.
type backlogProblem int

const (
	pausedByRecovery backlogProblem = iota
	targetMissing
	deliveryFails
	pausedByOperator
	keysFailed
	eventsMissed
	walkAfterGap
	farBehind
)

// JudgeBacklog derives a backlog's State and Steps from its other fields.
func JudgeBacklog(b *admin.Backlog) {
	switch {
	case b.PausedBy != "":
		b.State = admin.BacklogPaused
	case b.FailingSeconds > 0 || b.TargetMissing:
		b.State = admin.BacklogFailing
	case b.Total().Undelivered() != "":
		b.State = admin.BacklogIncomplete
	case b.Walk != nil:
		b.State = admin.BacklogWalking
	case b.Pending > 0:
		b.State = admin.BacklogPending
	default:
		b.State = admin.BacklogCurrent
	}
	if b.PausedBy == admin.PausedByRule {
		b.Steps = []step{say("To copy again, enable a rule with PutBucketReplication.")}
	}
	problems := backlogProblems(b)
	for _, p := range sortedKeys(problems) {
		b.Steps = append(b.Steps, problems[p].Steps...)
	}
}

// CompareBacklogStates puts the state first that needs attention most.
func CompareBacklogStates(a, b admin.BacklogState) int {
	order := []admin.BacklogState{admin.BacklogFailing, admin.BacklogPaused, admin.BacklogIncomplete, admin.BacklogWalking,
		admin.BacklogPending, admin.BacklogCurrent}
	return slices.Index(order, a) - slices.Index(order, b)
}

// backlogProblems returns only notices. The cluster serves and protects its data as before, so a dead
// target must not stop a procedure that waits for a healthy cluster, such as a rolling upgrade.
func backlogProblems(b *admin.Backlog) map[backlogProblem]finding {
	problems := map[backlogProblem]finding{}
	addSteps := func(p backlogProblem, kind admin.FindingKind, predicate string, steps []step, causes ...string) {
		subject := fmt.Sprintf("replication of bucket %s to %s", b.From(), b.Target)
		if b.Kind == admin.BacklogNotification {
			subject = fmt.Sprintf("delivery of events from bucket %s to %s", b.From(), b.Target)
		}
		f := notice(kind, "bucket "+b.Bucket, subject+" "+predicate, steps...)
		for _, cause := range causes {
			f.BucketID = b.BucketID
			f.Causes = append(f.Causes, subject+": "+terminal.Line(cause))
		}
		problems[p] = f
	}
	add := func(p backlogProblem, kind admin.FindingKind, predicate, advice, command string, causes ...string) {
		addSteps(p, kind, predicate, offer(advice, "objstore admin "+command), causes...)
	}
	target := shellword.Quote(b.Target)
	switch {
	case b.PausedBy == admin.PausedByRecovery:
		add(pausedByRecovery, admin.KindReplicationPaused, "was paused by a disaster recovery",
			"The destination may have versions that this cluster has lost. Copy back what you need, and then continue", "replication resume "+b.Bucket)
	case b.PausedBy == admin.PausedByRule: // the owner's choice, like having no rule
	case b.TargetMissing && b.BucketDeleted:
		add(targetMissing, admin.KindBacklogStuck, "has lost its target", "The events are dropped within a day, unless you add the target again", "target add --help")
	case b.TargetMissing:
		add(targetMissing, admin.KindBacklogStuck, "has lost its target", "Delete the bucket's rule, or add the target again", "target add --help")
	case b.PausedBy != "":
		add(pausedByOperator, admin.KindReplicationPaused, "is paused", "To continue", "replication resume "+b.Bucket)
	case b.Denied:
		addSteps(deliveryFails, admin.KindBacklogStuck, "waits, because the rule's author lacks a right", deniedSteps(b), b.LastError)
	case b.FailingSeconds > 0:
		advice := "Remove the cause that the error names; delivery then continues by itself. "
		if b.Kind == admin.BacklogReplication {
			advice = "If the clients have failed over to that site, leave this until they are back, or old changes could delete their files. " +
				"Otherwise remove the cause that the error names; copying then continues by itself. "
		}
		add(deliveryFails, admin.KindBacklogStuck, "is failing", advice+"To test the connection", "target check "+target, b.LastError)
	case b.Kind == admin.BacklogReplication && b.Gaps > 0:
		add(walkAfterGap, admin.KindBacklogGap, "is catching up after its change log overflowed",
			"A walk of the bucket copies what the log dropped. To follow it", "replication wait "+b.Bucket)
	case b.AgeSeconds >= behindAfter.Seconds() && b.Walk != nil:
		add(farBehind, admin.KindBacklogStuck, "has not finished its walk after "+b.Total().Age(),
			"A large bucket takes long. To see whether the walk advances", "replication wait "+b.Bucket)
	case b.AgeSeconds >= behindAfter.Seconds():
		add(farBehind, admin.KindBacklogStuck, "is "+b.Total().Age()+" behind",
			"If the backlog does not shrink, check the target's speed, the network, and the target's rate limit", "target list")
	}
	if b.Failed > 0 {
		add(keysFailed, admin.KindReplicationFailed, "has "+b.Total().Undelivered(),
			"List what was not copied, with causes and fixes", "replication failed "+b.Bucket)
	}
	if b.Kind == admin.BacklogNotification && b.Missed > 0 {
		add(eventsMissed, admin.KindBacklogGap, "has "+b.Total().Undelivered(),
			"Missed events are never sent. Let the receiver catch up from a listing of the bucket, and then clear this warning",
			"notification acknowledge "+b.Bucket+" "+target)
	}
	return problems
}

// Backlogs sums up the backlogs of a cluster, in memory that does not grow with the number of buckets.
// A dead target affects all of its buckets, so each problem gets one finding, which names one of them.
type Backlogs struct {
	Incomplete bool // a metadata group did not answer

	totals   map[string]admin.BacklogTotal // by target and kind
	problems map[backlogProblem]sharedProblem
}

type sharedProblem struct {
	example  finding
	backlogs int
}

// Add counts a backlog that JudgeBacklog has seen. The order of the calls does not matter.
func (s *Backlogs) Add(b *admin.Backlog) {
	if s.totals == nil {
		s.totals, s.problems = map[string]admin.BacklogTotal{}, map[backlogProblem]sharedProblem{}
	}
	key, sum := b.Target+" "+string(b.Kind), b.Total()
	if t, ok := s.totals[key]; ok {
		sum.Buckets = t.Buckets + 1
		sum.Pending = t.Pending + b.Pending
		sum.Failed = t.Failed + b.Failed
		sum.Missed = t.Missed + b.Missed
		sum.AgeSeconds = max(t.AgeSeconds, b.AgeSeconds)
		sum.State = slices.MinFunc([]admin.BacklogState{t.State, b.State}, CompareBacklogStates)
	}
	s.totals[key] = sum
	for p, f := range backlogProblems(b) {
		if p == deliveryFails && max(b.FailingSeconds, b.AgeSeconds) < failingAfter.Seconds() { // an election resets only the first
			continue
		}
		shared := s.problems[p]
		shared.backlogs++
		if f.Text <= cmp.Or(shared.example.Text, f.Text) {
			shared.example = f
		}
		s.problems[p] = shared
	}
}

func (s *Backlogs) summary() *admin.BacklogSummary {
	if len(s.totals) == 0 && !s.Incomplete {
		return nil
	}
	summary := &admin.BacklogSummary{Targets: []admin.BacklogTotal{}, Complete: !s.Incomplete}
	for _, key := range sortedKeys(s.totals) {
		summary.Targets = append(summary.Targets, s.totals[key])
	}
	return summary
}

func (s *Backlogs) notices() (notices []finding) {
	for _, p := range sortedKeys(s.problems) {
		f := s.problems[p].example
		if n := s.problems[p].backlogs; n > 1 {
			f.Text += fmt.Sprintf(" (one of %d such backlogs)", n)
		}
		notices = append(notices, f)
	}
	return notices
}
