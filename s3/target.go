package s3

import (
	"context"

	"objstore/cluster"
	"objstore/iam"
	"objstore/internal/edge/forwarded"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/s3/apierr"
)

// Targets resolves the ARNs in replication and notification rules. *iam.Authority implements it.
type Targets interface {
	// ResolveTarget returns the target with an ARN or bare name. The error is PermissionDenied if the
	// caller may not use it, and InvalidArgument if there is none. who is nil for anonymous callers.
	ResolveTarget(ctx context.Context, who *iam.Identity, ref string) (*cluster.Target, error)
}

// resolveTarget passes the reason for a refusal on to the client.
func (q *request) resolveTarget(ref string) (*cluster.Target, error) {
	t, err := q.h.deps.Targets.ResolveTarget(q.ctx(), q.author(), ref)
	if oerr.Is(err, oerr.PermissionDenied) || oerr.Is(err, oerr.InvalidArgument) {
		return nil, &apierr.Error{Code: apierr.From(err).Code, Err: err, Detail: "Cannot use the target: " + oerr.Message(err) + "."}
	}
	return t, err
}

// author returns the caller, with the address and scheme that its rules keep.
func (q *request) author() *iam.Identity {
	origin := metadata.RuleOrigin{Address: iam.Unstated, Scheme: iam.Unstated}
	client := forwarded.Of(q.r)
	address, scheme := client.Known()
	if address {
		origin.Address = client.Addr.String()
	}
	if scheme {
		origin.Scheme = client.Scheme()
	}
	return q.grant.Identity.From(origin)
}

// admitRule refuses a rule that could not deliver, and otherwise sets its author and origin.
func (q *request) admitRule(rule *iam.Rule) error {
	return explainRule(q.h.deps.Authority.AdmitRule(q.author(), rule))
}

// explainRule passes the reason why a rule is denied on to the client.
func explainRule(err error) error {
	if oerr.Is(err, oerr.PermissionDenied) {
		return &apierr.Error{Code: apierr.AccessDenied, Err: err, Detail: "Access Denied: " + oerr.Message(err) + "."}
	}
	return err
}
