package node

import (
	"context"

	"objstore/cmd/objstore/internal/server/notify"
	"objstore/cmd/objstore/internal/server/replicator"
	"objstore/cmd/objstore/internal/server/target"
	"objstore/internal/arn"
)

func newTargets(s *storage, v *services) *target.Registry {
	return target.New(target.Deps{Source: s.group0, Keys: s.id.Credentials.Keyring, Authority: v.authority, NodeName: s.id.Node.Name,
		Checks:  map[arn.Kind]target.Check{arn.S3: replicator.Check, arn.Webhook: notify.CheckWebhook, arn.NATS: notify.CheckNATS},
		Buckets: func(ctx context.Context, name string) ([]string, error) { return v.backlogs.BucketsUsing(ctx, name) },
	})
}
