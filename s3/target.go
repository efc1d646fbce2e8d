package s3

import (
	"context"

	"objstore/cluster"
	"objstore/internal/iam"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
)

// Targets resolves the ARNs in replication and notification rules. *iam.Authority implements it.
type Targets interface {
	// ResolveTarget returns the target with an ARN or bare name. The error is PermissionDenied if the
	// caller may not use it, InvalidArgument if there is none, and NotImplemented if the cluster's
	// format level is too low. who is nil for anonymous callers.
	ResolveTarget(ctx context.Context, who *iam.Identity, ref string) (*cluster.Target, error)
}

// resolveTarget passes the reason for a refusal on to the client.
func (q *request) resolveTarget(ref string) (*cluster.Target, error) {
	t, err := q.h.deps.Targets.ResolveTarget(q.ctx(), q.grant.Identity, ref)
	if oerr.Is(err, oerr.PermissionDenied) || oerr.Is(err, oerr.InvalidArgument) {
		return nil, &apierr.Error{Code: apierr.From(err).Code, Err: err, Detail: "Cannot use the target: " + oerr.Message(err) + "."}
	}
	return t, err
}
