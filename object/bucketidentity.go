package object

import (
	"context"

	"objstore/internal/edge/bucketid"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// BucketIdentity returns an opaque text that describes a bucket to another cluster's replication.
func (e *Engine) BucketIdentity(ctx context.Context, name string) (string, error) {
	b, err := e.bucket(ctx, name)
	if err != nil {
		return "", err
	}
	view := e.d.Cluster.View()
	identity := bucketid.Identity{ID: bucketid.Of(bucketid.Owner(view.ClusterID, b.SpanOf("").Group, b.ID)),
		CreatedMS: b.Created, RecoveredMS: view.RecoveryTime()}
	a, err := e.query(ctx, name, &metadata.Query{Op: metadata.QueryRetries, Max: 1})
	if err != nil {
		return "", oerr.Wrap("object.bucket_identity", err)
	}
	if a.Replication != nil {
		identity.Destination = a.Replication.State.Destination
	}
	return identity.String(), nil
}
