package server

import (
	"context"
	"slices"

	"objstore/admin"
	"objstore/internal/oerr"
)

// BacklogManager shows and steers replication and notifications. Its methods are described at admin.Client.
type BacklogManager interface {
	Backlogs(ctx context.Context, q admin.BacklogQuery) (admin.BacklogList, error)
	ReplicationFailures(ctx context.Context, bucket, after string) (admin.ReplicationFailures, error)
	ReplicationProgress(ctx context.Context, bucket, mark string) (admin.ReplicationProgress, error)
	ChangeReplication(ctx context.Context, bucket string, op admin.ReplicationOp) (admin.Backlog, error)
	AcknowledgeMissed(ctx context.Context, bucket, target string) (admin.Acknowledgement, error)
}

func (a *api) listBacklogs(ctx context.Context, c *call) (any, error) {
	q := c.URL.Query()
	kind := admin.BacklogKind(q.Get("kind"))
	if !slices.Contains([]admin.BacklogKind{"", admin.BacklogReplication, admin.BacklogNotification}, kind) {
		return nil, oerr.Errorf("admin", oerr.InvalidArgument, "kind: invalid value %.40q; use replication or notification", kind)
	}
	return a.node.Backlogs(ctx, admin.BacklogQuery{Kind: kind, Bucket: q.Get("bucket"), After: q.Get("after")})
}

// replyForBucket serves a call that requires the parameter bucket, and has one other.
func (a *api) replyForBucket[P ~string, T any](other string, method func(Deps, context.Context, string, P) (T, error)) handler {
	return a.replyTo(func(ctx context.Context, c *call) (any, error) {
		q := c.URL.Query()
		if q.Get("bucket") == "" {
			return nil, oerr.Errorf("admin", oerr.InvalidArgument, "the parameter bucket is required")
		}
		c.resource = "bucket/" + q.Get("bucket")
		return method(a.node, ctx, q.Get("bucket"), P(q.Get(other)))
	})
}
