package object

import (
	"context"

	"objstore/internal/oerr"
	"objstore/metadata"
)

// earlyQuotaBytes is the smallest body whose quota is checked before it is read. The check is one metadata read, which
// is negligible next to a body of this size.
const earlyQuotaBytes = 32 << 20

// checkQuotaEarly refuses a large body that does not fit the bucket's quota. replaced returns the bytes that the upload
// would free. Only the commit enforces the quota, so a lookup that fails here lets the upload proceed.
func (e *Engine) checkQuotaEarly(ctx context.Context, bucket string, size int64, replaced func(versioning uint8) (int64, error)) error {
	if size < earlyQuotaBytes {
		return nil
	}
	status, err := e.BucketStatus(ctx, bucket)
	quota, used := status.Settings.QuotaBytes, status.Usage.Bytes+status.Usage.UploadBytes
	fits := func(growth int64) bool { return quota == 0 || growth <= max(quota-used, 0) }
	if err == nil && !fits(size) {
		if freed, err := replaced(status.Settings.Versioning); err == nil && !fits(size-freed) {
			return oerr.Errorf("object.quota", oerr.QuotaExceeded, "the bucket stores %d bytes, and %d more exceed its quota of %d", used, size-freed, quota)
		}
	}
	return nil
}

// checkPutQuota is checkQuotaEarly for an object, which replaces its key's null version unless versioning is enabled.
func (e *Engine) checkPutQuota(ctx context.Context, req *PutRequest) error {
	if !req.WriteID.IsZero() {
		return nil // its own first attempt may have filled the bucket
	}
	return e.checkQuotaEarly(ctx, req.Bucket, req.Body.Length, func(versioning uint8) (int64, error) {
		if versioning == metadata.VersioningEnabled {
			return 0, nil
		}
		old, err := e.OpenVersion(ctx, req.Bucket, req.Key, metadata.VersionID{Null: true}, false, metadata.PartSelection{By: metadata.SelectNone})
		switch {
		case oerr.Is(err, oerr.NoSuchVersion), oerr.Is(err, oerr.IsDeleteMarker):
			return 0, nil
		case err != nil:
			return 0, err
		}
		old.Close()
		return old.Size, nil
	})
}

// checkPartQuota is checkQuotaEarly for a part, which replaces the part with its number.
func (e *Engine) checkPartQuota(ctx context.Context, req *PutPartRequest) error {
	return e.checkQuotaEarly(ctx, req.Bucket, req.Body.Length, func(uint8) (int64, error) {
		page, err := e.parts(ctx, req.Bucket, req.Key, req.UploadID, req.Number-1, 1)
		if err != nil || len(page.Parts) == 0 || int(page.Parts[0].Number) != req.Number {
			return 0, err
		}
		return page.Parts[0].Size, nil
	})
}
