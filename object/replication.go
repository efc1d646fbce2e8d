package object

import (
	"context"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

type ruleOriginKey struct{}

// WithRuleOrigin returns a context in which SetReplication stores this origin with its rule.
func WithRuleOrigin(ctx context.Context, o metadata.RuleOrigin) context.Context {
	return context.WithValue(ctx, ruleOriginKey{}, o)
}

// SetReplication replaces a bucket's replication rule and its S3 document. A nil rule deletes them.
func (e *Engine) SetReplication(ctx context.Context, bucket string, rule *metadata.ReplicationRule, document []byte) error {
	args := &metadata.ReplicationCommand{Rule: rule, Document: document, Recovery: e.d.Cluster.View().RecoveryTime()}
	cmd := &metadata.Command{Op: metadata.OpSetReplication, Replication: args}
	if o, _ := ctx.Value(ruleOriginKey{}).(metadata.RuleOrigin); !o.IsZero() {
		cmd.Log.Subscribers = []metadata.Subscriber{{Name: metadata.ReplicationSubscriberName, Origin: o}}
	}
	_, err := e.logCommand(ctx, bucket, cmd)
	return oerr.Wrap("object.set_replication", err)
}

// Replication returns a bucket's replication state and S3 document, or nil if it has no rule.
func (e *Engine) Replication(ctx context.Context, bucket string) (*metadata.ReplicationAnswer, error) {
	ans, err := e.query(ctx, bucket, &metadata.Query{Op: metadata.QueryReplication, WithBody: true})
	if err != nil {
		return nil, oerr.Wrap("object.replication", err)
	}
	return ans.Replication, nil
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
