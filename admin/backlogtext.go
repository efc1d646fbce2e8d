package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/admin/internal/display"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
)

// Add appends a page. Afterwards l has no nil list.
func (l *BacklogList) Add(page BacklogList) {
	if l.Backlogs == nil {
		l.Backlogs, l.Unanswered = []Backlog{}, append([]UnansweredGroup{}, l.Unanswered...)
	}
	l.Backlogs, l.Next = append(l.Backlogs, page.Backlogs...), page.Next
	for _, g := range page.Unanswered {
		if !slices.ContainsFunc(l.Unanswered, func(u UnansweredGroup) bool { return u.Group == g.Group }) {
			l.Unanswered = append(l.Unanswered, g)
		}
	}
}

// Sort orders the backlogs by bucket and target.
func (l *BacklogList) Sort() {
	slices.SortStableFunc(l.Backlogs, func(a, b Backlog) int {
		return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Target, b.Target))
	})
}

// From names the bucket for people.
func (b *Backlog) From() string {
	if b.BucketDeleted {
		return b.Bucket + " (deleted)"
	}
	return b.Bucket
}

// To names the target for people, with the destination bucket if there is one.
func (b *Backlog) To() string {
	return terminal.Quote(strings.TrimSuffix(b.Target+"/"+b.Destination, "/"))
}

// Details describes the pause, the walk, the gaps and the last error, each in one printable line.
func (b *Backlog) Details() (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, terminal.Line(fmt.Sprintf(format, args...))) }
	switch b.PausedBy {
	case PausedByOperator:
		add("Paused by an operator.")
	case PausedByRecovery:
		add("Paused by a disaster recovery.")
	case PausedByRule:
		add("Every rule of the bucket is disabled.")
	}
	if b.Walk != nil && b.Walk.LastKey == "" && b.Walk.Keys == 0 {
		add("A walk of the whole bucket is at its start.")
	} else if b.Walk != nil && b.Walk.LastKey == "" {
		add("A walk of the whole bucket has compared %s.", plural.Count(int(b.Walk.Keys), "key"))
	} else if b.Walk != nil {
		add("A walk of the whole bucket has compared %s, up to %q.", plural.Count(int(b.Walk.Keys), "key"), b.Walk.LastKey)
	}
	if b.Gaps > 0 {
		add("Missed %s of the log, in %s.", plural.Count(int(b.Missed), "change"), plural.Count(int(b.Gaps), "gap"))
	}
	if b.TargetMissing {
		add("The target does not exist.")
	} else if b.FailingSeconds > 0 {
		add("Failing for %s: %s", wholeSeconds(b.FailingSeconds), b.LastError)
	} else if b.LastError != "" {
		add("Last error, at %s: %s", display.UTC(b.LastErrorAt), b.LastError)
	}
	return lines
}

func wholeSeconds(seconds float64) time.Duration { return time.Duration(seconds) * time.Second }

// Total returns the sum of this backlog alone.
func (b *Backlog) Total() BacklogTotal {
	return BacklogTotal{Kind: b.Kind, Target: b.Target, Buckets: 1, State: b.State, Pending: b.Pending, AgeSeconds: b.AgeSeconds,
		Failed: b.Failed, Missed: b.Missed}
}

// Age is the age of the oldest pending change for people, or "" if there is none.
func (t BacklogTotal) Age() string {
	if t.Pending == 0 && t.AgeSeconds == 0 {
		return ""
	}
	return wholeSeconds(t.AgeSeconds).String()
}

// Undelivered counts, for people, what delivery has passed over. It is "" if there is nothing.
func (t BacklogTotal) Undelivered() string {
	switch {
	case t.Failed > 0:
		return plural.Count(int(t.Failed), "failed key")
	case t.Missed > 0 && t.Kind == BacklogNotification:
		return plural.Count(int(t.Missed), "missed event")
	}
	return ""
}

// suggestsFailover reports whether a user has changed the key at the destination after this site did.
func (x ReplicationFailure) suggestsFailover() bool {
	return x.Reason == FailureConflict && strings.Contains(x.Error, "after the source's last change")
}

// Steps says what to do about each reason that occurs in the list.
func (f *ReplicationFailures) Steps() (steps []Step) {
	resync := "objstore admin replication resync " + f.Bucket
	conflict := "A key with a conflict differs between the sites. The site that the clients use must win, so after a failover, " +
		"run nothing at the old site. Only if the clients use this site, let it replace the other's data"
	resolve := "objstore admin replication resolve " + f.Bucket + " --sender-wins"
	if slices.ContainsFunc(f.Failures, ReplicationFailure.suggestsFailover) {
		conflict = "The destination has newer changes than this site, as after a failover. Do not resolve the conflicts here " +
			"while the clients use that site, because older data would replace theirs. Fail back as the manual's failover page says. " +
			"If the clients use this site, see objstore admin replication resolve --help."
		resolve = ""
	}
	for _, advice := range []struct{ reason, text, command string }{
		{FailureRefused, "A refused key is retried automatically. Remove the cause that its error names.", ""},
		{FailureConflict, conflict, resolve},
		{FailureSkipped, "A skipped version is not retried. If it uses SSE-C, upload it again with another encryption, and delete " +
			"the skipped version by its ID. Otherwise remove the cause, and compare again", resync},
	} {
		if slices.ContainsFunc(f.Failures, func(x ReplicationFailure) bool { return x.Reason == advice.reason }) {
			steps = append(steps, Step{Text: advice.text, Command: advice.command})
		}
	}
	return steps
}
