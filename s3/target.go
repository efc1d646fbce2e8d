package s3

import (
	"context"

	"objstore/cluster"
	"objstore/internal/iam"
)

// Targets resolves the ARNs in replication and notification rules. *iam.Authority implements it.
type Targets interface {
	// ResolveTarget returns the target with an ARN or bare name. The error is PermissionDenied if the
	// caller may not use it, InvalidArgument if there is none, and NotImplemented if the cluster's
	// format level is too low. who is nil for anonymous callers.
	ResolveTarget(ctx context.Context, who *iam.Identity, ref string) (*cluster.Target, error)
}
