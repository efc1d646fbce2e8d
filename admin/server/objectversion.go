package server

import (
	"context"

	"objstore/admin"
	"objstore/internal/oerr"
)

// VersionInspector is an optional extension of Node. It serves GET /v1/object with a version_id.
type VersionInspector interface {
	// ObjectVersion is Node.Object for the version with this S3 version ID.
	ObjectVersion(ctx context.Context, bucket, key, versionID string) (admin.ObjectReport, error)
}

func errNoVersions() error {
	return oerr.Errorf("admin.object", oerr.NotImplemented, "this node cannot inspect versions; pass --endpoint with a node that has been upgraded")
}

// objectVersion reports on one version, or on the current one if versionID is empty.
func (a *api) objectVersion(ctx context.Context, bucket, key, versionID string) (admin.ObjectReport, error) {
	if versionID == "" {
		return a.node.Object(ctx, bucket, key)
	}
	if node, ok := a.node.(VersionInspector); ok {
		return node.ObjectVersion(ctx, bucket, key, versionID)
	}
	return admin.ObjectReport{}, errNoVersions()
}
