package object

import (
	"context"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// SetReplication replaces a bucket's replication rule and its S3 document. A nil rule deletes them.
func (e *Engine) SetReplication(ctx context.Context, bucket string, rule *metadata.ReplicationRule, document []byte) error {
	if rule == nil {
		if ok, err := e.canReplicate(ctx, bucket); !ok {
			return err
		}
	}
	return e.replicationCommand(ctx, bucket, metadata.OpSetReplication, metadata.ReplicationCommand{Rule: rule, Document: document})
}

// ControlReplication pauses, resumes or resyncs a bucket. Without a rule, the error is InvalidBucketState.
func (e *Engine) ControlReplication(ctx context.Context, bucket string, action metadata.ReplicationAction) error {
	return e.replicationCommand(ctx, bucket, metadata.OpControlReplication, metadata.ReplicationCommand{Action: action})
}

func (e *Engine) replicationCommand(ctx context.Context, bucket string, op metadata.Op, args metadata.ReplicationCommand) error {
	args.Recovery = e.d.Cluster.View().RecoveryTime()
	_, err := e.logCommand(ctx, bucket, "replication", &metadata.Command{Op: op, Replication: &args})
	return oerr.Wrap("object.configure_replication", err)
}

// Replication returns a bucket's replication state and S3 document, or nil if it has no rule.
func (e *Engine) Replication(ctx context.Context, bucket string) (*metadata.ReplicationAnswer, error) {
	a, _, err := e.replicationQuery(ctx, bucket, &metadata.Query{Op: metadata.QueryReplication, WithBody: true})
	return a, err
}

// ReplicationRetries returns a page of a bucket's retry rows, or of its skipped versions. next is the
// opaque, binary value of after for the following page, and empty after the last.
func (e *Engine) ReplicationRetries(ctx context.Context, bucket string, skipped bool, after string, limit int) (rows []metadata.Retry, next string, err error) {
	a, next, err := e.replicationQuery(ctx, bucket, &metadata.Query{Op: metadata.QueryRetries, WithBody: skipped, After: after, Max: limit})
	if a == nil {
		return nil, "", err
	}
	return a.Retries, next, nil
}

func (e *Engine) replicationQuery(ctx context.Context, bucket string, q *metadata.Query) (_ *metadata.ReplicationAnswer, next string, err error) {
	if ok, err := e.canReplicate(ctx, bucket); !ok {
		return nil, "", err
	}
	ans, err := e.query(ctx, bucket, q)
	if err != nil {
		return nil, "", oerr.Wrap("object.replication", err)
	}
	return ans.Replication, ans.Next, nil
}

// canReplicate reports whether the format level allows rules. If not, it checks that the bucket exists.
func (e *Engine) canReplicate(ctx context.Context, bucket string) (bool, error) {
	ok, err := e.hasFormat(ctx, format.ChangeLog)
	if err == nil && !ok {
		_, err = e.bucket(ctx, bucket)
	}
	return ok && err == nil, err
}

// replicationStatus returns the status of the version that a lookup found.
func (e *Engine) replicationStatus(a *metadata.ReplicationAnswer) metadata.ReplicationStatus {
	if a == nil {
		return metadata.NotReplicated
	}
	view := e.d.Cluster.View()
	var incarnation ident.ID
	if t := view.Targets[cluster.FoldName(a.State.Rule.Target)]; t != nil {
		incarnation = t.Incarnation
	}
	return a.StatusFor(incarnation, view.RecoveryTime())
}
