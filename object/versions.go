package object

import (
	"context"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// DeleteMarkerError is the cause when a read finds a delete marker. The error's kind is NoSuchKey for the current
// version, and IsDeleteMarker for a version that was addressed by ID.
type DeleteMarkerError struct {
	Version metadata.VersionID
	ModTime int64 // Unix milliseconds
}

func (e *DeleteMarkerError) Error() string {
	return "version " + e.Version.String() + " is a delete marker"
}

func deleteMarkerError(marker *metadata.Version, target metadata.VersionID) error {
	kind := oerr.IsDeleteMarker
	if target.IsZero() {
		kind = oerr.NoSuchKey
	}
	return oerr.E("object.open", kind, &DeleteMarkerError{Version: marker.VersionID(), ModTime: marker.ModTime})
}

// OpenVersion is OpenParts for any version. A version that does not exist is NoSuchVersion.
func (e *Engine) OpenVersion(ctx context.Context, bucket, key string, id metadata.VersionID, withBody bool, parts metadata.PartSelection) (*Object, error) {
	if id.IsZero() {
		return e.OpenParts(ctx, bucket, key, withBody, parts)
	}
	return e.open(ctx, bucket, &metadata.Query{Op: metadata.QueryGetVersion, Key: key, Target: id, WithBody: withBody, Select: parts})
}

// DeleteRequest removes one version, or deletes a key if Version is zero.
type DeleteRequest struct {
	Bucket, Key      string
	Version          metadata.VersionID
	Precondition     metadata.Precondition
	BypassGovernance bool
	StatedTime       int64            // of a new delete marker, as in PutRequest
	WriteID          metadata.WriteID // as in PutRequest
}

// DeleteResult names the delete marker that was added, or the version that was removed.
type DeleteResult struct {
	Version      metadata.VersionID // zero if nothing existed, and for a key in a bucket that never had versioning
	DeleteMarker bool
	ModTime      int64 // of a delete marker that was added, in Unix milliseconds
	Repeated     bool  // as in PutResult
}

// DeleteVersion removes a version. Without one, it removes the current version, or with versioning adds a delete marker.
// A version that does not exist is a success, and a locked one is ObjectLocked.
func (e *Engine) DeleteVersion(ctx context.Context, req *DeleteRequest) (DeleteResult, error) {
	if err := checkStatedTime(req.StatedTime); err != nil {
		return DeleteResult{}, err
	}
	cmd := &metadata.Command{Op: metadata.OpDelete, Key: req.Key, Precondition: req.Precondition, StatedTime: req.StatedTime,
		WriteID: req.WriteID}
	if !req.Version.IsZero() {
		cmd.Op = metadata.OpDeleteVersion
		cmd.Target = req.Version
		cmd.BypassGovernance = req.BypassGovernance
	}
	res, err := e.command(ctx, req.Bucket, cmd)
	if err != nil || (req.Version.IsZero() && !res.DeleteMarker) {
		return DeleteResult{Repeated: res.Repeated}, oerr.Wrap("object.delete", err)
	}
	return DeleteResult{Version: res.VersionID(), DeleteMarker: res.DeleteMarker, ModTime: res.ModTime, Repeated: res.Repeated}, nil
}

// ListVersionsRequest asks for one page of versions. After and AfterVersion are S3's key and version ID markers.
type ListVersionsRequest struct {
	ListRequest
	AfterVersion metadata.VersionID
}

// ListVersionsResult is one page, in key order and newest first.
type ListVersionsResult struct {
	Versions    []metadata.VersionEntry
	Prefixes    []string
	Truncated   bool
	NextKey     string             // the last key or common prefix, when Truncated
	NextVersion metadata.VersionID // zero if NextKey is a common prefix
}

// ListVersions returns one page of versions and delete markers.
func (e *Engine) ListVersions(ctx context.Context, req *ListVersionsRequest) (ListVersionsResult, error) {
	ans, err := e.query(ctx, req.Bucket, &metadata.Query{Op: metadata.QueryVersions, Prefix: req.Prefix, Delimiter: req.Delimiter,
		After: req.After, Target: req.AfterVersion, Max: min(req.Max, metadata.MaxListKeys)})
	if err != nil {
		return ListVersionsResult{}, oerr.Wrap("object.list_versions", err)
	}
	page := ListVersionsResult{Versions: ans.Versions, Prefixes: ans.Prefixes, Truncated: ans.Truncated, NextKey: ans.Next}
	if n := len(page.Versions); page.Truncated && n > 0 && page.Versions[n-1].Key == page.NextKey {
		page.NextVersion = page.Versions[n-1].VersionID()
	}
	return page, nil
}

// UpdateRequest changes one attribute of a version. Exactly one of Tags, Retention and Hold must be set.
type UpdateRequest struct {
	Bucket, Key string
	Version     metadata.VersionID
	// Expect, unless zero, is the Version.ID that the caller saw. If another version took its place, the result is
	// PreconditionFailed.
	Expect ident.ID

	Tags             *[]metadata.Pair
	Retention        *metadata.Retention
	Hold             *metadata.LegalHold
	BypassGovernance bool
}

// UpdateVersion changes a version's tags, retention or legal hold. It returns the version's ID, which is zero in a bucket
// that never had versioning.
func (e *Engine) UpdateVersion(ctx context.Context, req *UpdateRequest) (metadata.VersionID, error) {
	const op = "object.update"
	cmd := &metadata.Command{Key: req.Key, Target: req.Version, Expect: req.Expect, BypassGovernance: req.BypassGovernance}
	switch {
	case req.Tags != nil:
		cmd.Op, cmd.Tags = metadata.OpSetTags, *req.Tags
	case req.Retention != nil:
		cmd.Op, cmd.Lock.Retention = metadata.OpSetRetention, *req.Retention
	case req.Hold != nil:
		cmd.Op, cmd.Lock.Hold = metadata.OpSetLegalHold, *req.Hold
	default:
		return metadata.VersionID{}, oerr.Errorf(op, oerr.InvalidArgument, "the request changes nothing")
	}
	res, err := e.command(ctx, req.Bucket, cmd)
	if err != nil || res.Bucket.Versioning == metadata.VersioningOff {
		return metadata.VersionID{}, oerr.Wrap(op, err)
	}
	return res.VersionID(), nil
}

// checkStatedTime refuses a stated time that cannot be stored. Zero states none.
func checkStatedTime(ms int64) error {
	if ms < 0 {
		return oerr.Errorf("object.stated_time", oerr.InvalidArgument, "the stated time is before 1970")
	}
	return nil
}

// checkLock refuses the lock of a new object before its body is read, if the commit would refuse it.
func (e *Engine) checkLock(ctx context.Context, bucket string, lock metadata.Lock) error {
	if lock == (metadata.Lock{}) {
		return nil
	}
	status, err := e.BucketStatus(ctx, bucket)
	if err == nil && !status.Settings.Lock.Enabled {
		return oerr.Errorf("object.put", oerr.LockNotEnabled, "object lock is not enabled for bucket %q", bucket)
	}
	return err
}
