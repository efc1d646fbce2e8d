package backlog

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
)

const parallelQueries = 8 // to one group

// bucketName prefers the name in group 0, because a recovery can rename a bucket.
func bucketName(v *cluster.View, log *metadata.LogState) string {
	if b := v.ByID[log.Span.Bucket]; b != nil {
		return b.Name
	}
	return log.BucketName
}

// describeAll returns the backlogs in some logs of one group. An empty kind stands for both.
func (s *Service) describeAll(ctx context.Context, v *cluster.View, g ident.Group, logs []metadata.LogState, kind admin.BacklogKind) ([]admin.Backlog, error) {
	if len(logs) == 0 {
		return nil, nil
	}
	var facts lastErrors
	states := make([]*metadata.ReplicationState, len(logs))
	queries, ctx := errgroup.WithContext(ctx)
	queries.SetLimit(parallelQueries)
	queries.Go(func() (err error) {
		facts, err = s.lastErrors(ctx, v, g, logs)
		return err
	})
	for i := range logs {
		if kind == admin.BacklogNotification || logs[i].Subscriber(metadata.SubscriberReplication, metadata.ReplicationSubscriberName) == nil {
			continue
		}
		queries.Go(func() error {
			a, err := s.deps.Router.GroupQuery(ctx, g, logs[i].Query(metadata.QueryReplication))
			if err == nil && a.Replication != nil {
				states[i] = &a.Replication.State
			} else if oerr.Is(err, oerr.NoSuchBucket) { // it was deleted meanwhile
				return nil
			}
			return err
		})
	}
	if err := queries.Wait(); err != nil {
		return nil, err
	}
	var backlogs []admin.Backlog
	for i := range logs {
		log := &bucketLog{logs[i], g}
		for _, sub := range log.Subscribers {
			if (sub.Kind == metadata.SubscriberReplication && states[i] != nil) ||
				(sub.Kind == metadata.SubscriberNotification && kind != admin.BacklogReplication) {
				backlogs = append(backlogs, describe(v, log, &sub, states[i], facts))
			}
		}
	}
	return backlogs, nil
}

// describe returns a subscriber's backlog. Only that of replication needs the state.
func describe(v *cluster.View, log *bucketLog, sub *metadata.Subscriber, state *metadata.ReplicationState, facts lastErrors) admin.Backlog {
	b := admin.Backlog{Kind: admin.BacklogKind(sub.Kind.String()), Bucket: bucketName(v, &log.LogState), BucketDeleted: log.Deleted != 0,
		Target: sub.Target, Group: uint32(log.group), Pending: log.End - sub.Cursor, AgeSeconds: secondsSince(sub.OldestTime), LogBytes: uint64(log.Bytes)}
	b.BucketID = log.Span.Bucket.String()
	if sub.Kind == metadata.SubscriberReplication {
		addReplication(&b, v, state)
	} else {
		b.Gaps, b.Missed = sub.Gaps, sub.Missed
	}
	b.Author = authorName(v, sub.Author)
	last := facts[subscriberKey(log.Span.Bucket, sub.Kind, sub.Name)]
	b.LastError, b.LastErrorAt = last.Text, last.At
	if b.PausedBy == "" && (b.Pending > 0 || b.Walk != nil || b.Failed > 0 || last.FromCheck) { // otherwise nothing could end the failure
		b.FailingSeconds = last.FailingSeconds
		b.Denied = last.Denied && last.FailingSeconds > 0
	}
	if v.Targets[sub.Target] == nil {
		b.TargetMissing, b.LastError = true, fmt.Sprintf("target %s does not exist", sub.Target)
	}
	condition.JudgeBacklog(&b)
	return b
}

func addReplication(b *admin.Backlog, v *cluster.View, state *metadata.ReplicationState) {
	b.Destination, b.Failed = state.Rule.Bucket, state.Refused.Keys+state.Conflicts.Keys+state.Skipped
	// The cursor has passed long copies, and whatever a walk stands in for, but neither has arrived.
	b.Pending += state.Copying.Keys
	b.AgeSeconds = max(b.AgeSeconds, secondsSince(state.Copying.Since), secondsSince(state.Walk.Since))
	for _, walk := range []metadata.Walk{state.Walk, state.NextWalk} {
		if walk.Active() && walk.First > 0 {
			b.Gaps, b.Missed = b.Gaps+1, b.Missed+walk.Last-walk.First+1
		}
	}
	if retargeted(v, state) {
		b.Walk = &admin.ReplicationWalk{}
	} else if state.Walk.Active() {
		b.Walk = &admin.ReplicationWalk{Keys: state.Walk.Keys, LastKey: strings.ToValidUTF8(state.Walk.After, "")}
	}
	switch {
	case state.Recovery != v.RecoveryTime():
		b.PausedBy = admin.PausedByRecovery
	case state.Paused:
		b.PausedBy = admin.PausedByOperator
	case len(state.Rule.Filters) == 0:
		b.PausedBy = admin.PausedByRule
	}
}

// retargeted reports whether the state describes an earlier address of its target. The leader is
// about to start a walk for the new one.
func retargeted(v *cluster.View, state *metadata.ReplicationState) bool {
	t := v.Targets[state.Rule.Target]
	return t != nil && t.Incarnation != state.Rule.Incarnation
}
