package admin

import (
	"context"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

// VersionInspector is an optional extension of Node. It serves GET /v1/object with a version_id.
type VersionInspector interface {
	// ObjectVersion is Node.Object for the version with this S3 version ID.
	ObjectVersion(ctx context.Context, bucket, key, versionID string) (ObjectReport, error)
}

// VersionInfo identifies a version for S3 clients. It is zero at format level 1, and if the lookup failed.
type VersionInfo struct {
	VersionID   string    `json:"version_id,omitempty"`
	Noncurrent  bool      `json:"noncurrent,omitempty"`
	RetainUntil time.Time `json:"retain_until,omitzero"` // set only while a retention period lasts
	LegalHold   bool      `json:"legal_hold,omitempty"`
}

// describe returns the version ID, followed by what affects deleting the version.
func (v VersionInfo) describe() string {
	text := v.VersionID
	if v.Noncurrent {
		text += ", noncurrent"
	}
	if !v.RetainUntil.IsZero() {
		text += ", locked until " + utc(v.RetainUntil)
	}
	if v.LegalHold {
		text += ", legal hold"
	}
	return text
}

func errNoVersions() error {
	return oerr.Errorf("admin.object", oerr.NotImplemented, "this node cannot inspect versions; pass --endpoint with a node that has been upgraded")
}

// objectVersion reports on one version, or on the current one if versionID is empty.
func (a *api) objectVersion(ctx context.Context, bucket, key, versionID string) (ObjectReport, error) {
	if versionID == "" {
		return a.node.Object(ctx, bucket, key)
	}
	if node, ok := a.node.(VersionInspector); ok {
		return node.ObjectVersion(ctx, bucket, key, versionID)
	}
	return ObjectReport{}, errNoVersions()
}

// ObjectVersion returns the report of one version of bucket/key, or of the current one if versionID is empty.
func (c *Client) ObjectVersion(ctx context.Context, bucket, key, versionID string) (ObjectReport, error) {
	if versionID == "" {
		return c.Object(ctx, bucket, key)
	}
	var v ObjectReport
	err := c.call(ctx, "GET", "/v1/object", "bucket="+sigv4.EscapeQuery(bucket)+"&key="+sigv4.EscapeQuery(key)+"&version_id="+sigv4.EscapeQuery(versionID), &v)
	if err == nil && v.VersionID != versionID { // the first release ignores the parameter
		return ObjectReport{}, errNoVersions()
	}
	return v, err
}
