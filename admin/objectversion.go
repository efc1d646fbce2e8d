package admin

import (
	"context"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

// VersionInfo identifies a version for S3 clients. It is zero if the lookup failed.
type VersionInfo struct {
	VersionID   string    `json:"version_id,omitempty"`
	Noncurrent  bool      `json:"noncurrent,omitempty"`
	RetainUntil time.Time `json:"retain_until,omitzero"` // set only while a retention period lasts
	LegalHold   bool      `json:"legal_hold,omitempty"`
}

// ObjectVersion returns the report of one version of bucket/key, or of the current one if versionID is empty.
func (c *Client) ObjectVersion(ctx context.Context, bucket, key, versionID string) (ObjectReport, error) {
	if versionID == "" {
		return c.Object(ctx, bucket, key)
	}
	var v ObjectReport
	err := c.call(ctx, "GET", "/v1/object", "bucket="+sigv4.EscapeQuery(bucket)+"&key="+sigv4.EscapeQuery(key)+"&version_id="+sigv4.EscapeQuery(versionID), &v)
	if err == nil && v.VersionID != versionID {
		return ObjectReport{}, oerr.Errorf("admin.object", oerr.Internal, "the node reported on version %q instead of %q", v.VersionID, versionID)
	}
	return v, err
}
