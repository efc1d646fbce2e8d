package backlog

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
)

func noRule(bucket string) error {
	return oerr.Errorf(op, oerr.NoSuchEntity, "bucket %s has no replication rule, so nothing is copied; set one with PutBucketReplication", bucket)
}

func (s *Service) find(ctx context.Context, bucket string) (*cluster.View, *bucketLog, error) {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return nil, nil, err
	}
	log, err := locate(v, bucket)
	return v, log, err
}

// replication returns the backlog and the state of a bucket that has a rule.
func (s *Service) replication(ctx context.Context, v *cluster.View, log *bucketLog) (b admin.Backlog, _ *metadata.ReplicationState, _ error) {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	a, err := s.deps.Router.GroupQuery(ctx, log.group, log.Query(metadata.QueryReplication))
	if err == nil {
		err = s.readLog(ctx, log)
	}
	if err != nil {
		return b, nil, err
	}
	sub := log.Subscriber(metadata.SubscriberReplication, metadata.ReplicationSubscriberName)
	if a.Replication == nil || sub == nil {
		return b, nil, noRule(bucketName(v, &log.LogState))
	}
	facts, err := s.lastErrors(ctx, v, log.group, []metadata.LogState{log.LogState})
	if err != nil {
		return b, nil, err
	}
	return describe(v, log, sub, &a.Replication.State, facts), &a.Replication.State, nil
}

// mark is a point in a bucket's history. A position alone would not do: a narrower rule passes it
// without copying, and a recovery gives it to another change.
type mark struct {
	rule               string
	recovery, position uint64
}

func (m mark) String() string { return fmt.Sprintf("%s.%d.%d", m.rule, m.recovery, m.position) }

func parseMark(text string) (mark, error) {
	if parts := strings.Split(text, "."); len(parts) == 3 {
		recovery, badRecovery := strconv.ParseUint(parts[1], 10, 64)
		position, badPosition := strconv.ParseUint(parts[2], 10, 64)
		if badRecovery == nil && badPosition == nil {
			return mark{parts[0], recovery, position}, nil
		}
	}
	return mark{}, oerr.Errorf(op, oerr.InvalidArgument, "mark: invalid value %.80q; use the mark of an earlier answer", text)
}

// earlier returns the mark that text names, if that still means what it did. "" is m itself.
func (m mark) earlier(text string) (mark, error) {
	if text == "" {
		return m, nil
	}
	old, err := parseMark(text)
	switch {
	case err != nil:
	case old.recovery != m.recovery:
		err = oerr.Errorf(op, oerr.Conflict, "a disaster recovery during the wait may have lost writes; see objstore admin recovery status")
	case old.rule != m.rule:
		err = oerr.Errorf(op, oerr.Conflict, "the replication rule was replaced during the wait; check it with GetBucketReplication, and wait again")
	case old.position > m.position:
		err = oerr.Errorf(op, oerr.InvalidArgument, "mark: it is after the bucket's last change; use the mark of an earlier answer")
	}
	return old, err
}

// ReplicationProgress implements server.BacklogManager. The verdict rests on one linearizable read,
// so it cannot miss a change that moves from the log to a walk or a retry row.
func (s *Service) ReplicationProgress(ctx context.Context, bucket, since string) (p admin.ReplicationProgress, err error) {
	v, log, err := s.find(ctx, bucket)
	if err != nil {
		return p, err
	}
	b, state, err := s.replication(ctx, v, log)
	switch {
	case since != "" && oerr.Is(err, oerr.NoSuchEntity):
		return p, oerr.Errorf(op, oerr.NoSuchEntity, "the rule was deleted during the wait: %s", oerr.Message(err))
	case err != nil:
		return p, err
	case b.TargetMissing:
		return p, oerr.Errorf(op, oerr.NoSuchEntity, "the rule of bucket %s names target %s, which does not exist; add it with objstore admin target add", bucket, b.Target)
	}
	m, err := mark{state.ID.String(), uint64(v.RecoveryTime()), state.End}.earlier(since)
	if err != nil {
		return p, err
	}
	p = admin.ReplicationProgress{Mark: m.String(), Backlog: b, Remaining: m.position - min(m.position, state.Cursor), Blocked: state.Skipped}
	if state.Copying.Owes(m.position) {
		p.Remaining += state.Copying.Keys
	}
	if state.Refused.Owes(m.position) {
		p.Retrying = state.Refused.Keys
	}
	if state.Conflicts.Owes(m.position) {
		p.Blocked += state.Conflicts.Keys
	}
	// In these cases the cursor says nothing about the destination.
	void := retargeted(v, state) || b.PausedBy == admin.PausedByRecovery || len(state.Rule.Filters) == 0
	p.Attempted = !void && state.Attempted(m.position)
	p.Arrived = !void && state.Arrived(m.position) && state.Skipped == 0
	if p.Attempted {
		s.confirm(ctx, log, state, &p)
	}
	return p, nil
}

// confirm withdraws a verdict unless the bucket that got the copies answers now.
func (s *Service) confirm(ctx context.Context, log *bucketLog, state *metadata.ReplicationState, p *admin.ReplicationProgress) {
	began := time.Now()
	replaced, err := s.askDestination(ctx, log, state)
	if p.Confirmed = err == nil && !replaced; !p.Confirmed {
		p.Attempted, p.Arrived = false, false
	}
	if err != nil {
		b := &p.Backlog
		b.LastError, b.LastErrorAt = oerr.Message(err), time.Now().UTC()
		b.FailingSeconds = max(b.FailingSeconds, time.Since(began).Seconds(), time.Millisecond.Seconds())
		b.Denied, b.Steps = false, nil
		condition.JudgeBacklog(b)
	}
}

// checkResolve refuses to let this site win unless the destination answers. After a failover, the old
// site is shut out. The decision would stay in force, and replace the clients' data once it is let in.
func (s *Service) checkResolve(ctx context.Context, log *bucketLog, bucket string) error {
	state, err := s.readState(ctx, log)
	if err != nil || state == nil {
		return cmp.Or(err, noRule(bucket))
	}
	if _, err := s.askDestination(ctx, log, state); err != nil {
		return oerr.Errorf(op, oerr.PreconditionFailed, "nothing was resolved, because target %s does not let this site in: %s; "+
			"if the clients have failed over to that site, run the command there, and otherwise remove the cause first",
			state.Rule.Target, oerr.Message(err))
	}
	return nil
}

// ChangeReplication implements server.BacklogManager.
func (s *Service) ChangeReplication(ctx context.Context, bucket string, change admin.ReplicationOp) (b admin.Backlog, err error) {
	action, ok := map[admin.ReplicationOp]metadata.ReplicationAction{admin.ReplicationPause: metadata.PauseReplication,
		admin.ReplicationResume: metadata.ResumeReplication, admin.ReplicationResync: metadata.ResyncReplication,
		admin.ReplicationSenderWins: metadata.ResolveConflicts}[change]
	if !ok {
		return b, oerr.Errorf(op, oerr.InvalidArgument, "op: invalid value %.40q; use pause, resume, resync or sender-wins", change)
	}
	v, log, err := s.find(ctx, bucket)
	if err != nil {
		return b, err
	}
	if action == metadata.ResolveConflicts {
		if err := s.checkResolve(ctx, log, bucket); err != nil {
			return b, err
		}
	}
	cmd := log.Command(metadata.OpControlReplication, metadata.LogCommand{})
	cmd.Replication = &metadata.ReplicationCommand{Action: action, Recovery: v.RecoveryTime()}
	if _, err := s.deps.Router.GroupCommand(ctx, log.group, cmd); oerr.Is(err, oerr.InvalidBucketState) {
		return b, noRule(bucket)
	} else if err != nil {
		return b, err
	}
	if b, _, err = s.replication(ctx, v, log); err != nil {
		return b, fmt.Errorf("the %s took effect, but the backlog could not be read: %w", change, err)
	}
	return b, nil
}

// The parts of the list of failures.
const (
	partRetries = iota
	partSkipped
	partEnd
)

// ReplicationFailures implements server.BacklogManager.
func (s *Service) ReplicationFailures(ctx context.Context, bucket, cursor string) (admin.ReplicationFailures, error) {
	list := admin.ReplicationFailures{Bucket: bucket, Failures: []admin.ReplicationFailure{}}
	part, after, err := parseCursor(cursor)
	if err != nil {
		return list, err
	}
	if part >= partEnd {
		return list, oerr.Errorf(op, oerr.InvalidArgument, "after: the cursor belongs to another list; use that of the previous page")
	}
	_, log, err := s.find(ctx, bucket)
	if err != nil {
		return list, err
	}
	list.BucketID = log.Span.Bucket.String()
	const pageRows = 200
	for part < partEnd && len(list.Failures) < pageRows {
		q := log.Query(metadata.QueryRetries)
		q.After = after
		q.Max = pageRows
		q.WithBody = part == partSkipped
		a, err := s.deps.Router.GroupQuery(ctx, log.group, q)
		if err != nil {
			return list, err
		}
		if a.Replication == nil {
			return list, noRule(bucket)
		}
		for _, r := range a.Replication.Retries {
			if r.Reason != metadata.RetryCopying {
				list.Failures = append(list.Failures, describeFailure(&r))
			}
		}
		after = a.Next
		if !a.Truncated {
			part, after = part+1, ""
		}
	}
	if part < partEnd {
		list.Next = formatCursor(part, after)
	}
	return list, nil
}

func describeFailure(r *metadata.Retry) admin.ReplicationFailure {
	f := admin.ReplicationFailure{Key: r.Key, Reason: admin.FailureRefused, Error: r.Error, Since: time.UnixMilli(r.Since).UTC()}
	switch r.Reason {
	case metadata.RetryConflict:
		f.Reason = admin.FailureConflict
	case metadata.RetrySkipped:
		f.Reason, f.VersionID = admin.FailureSkipped, r.Version.String()
	}
	return f
}
