package object

import (
	"context"
	"errors"

	"objstore/internal/format"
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

// hasVersioning reports whether the cluster's format level has versioning. Below it, every object is a null version.
func (e *Engine) hasVersioning(ctx context.Context) (bool, error) {
	return e.hasFormat(ctx, format.Versioning)
}

// hasFormat reports whether the cluster has reached a format level. A node whose view is below it asks group 0 first,
// because another node may already use the level.
func (e *Engine) hasFormat(ctx context.Context, level uint32) (bool, error) {
	if e.d.Cluster.View().Format >= level {
		return true, nil
	}
	v, err := e.sync(ctx)
	return err == nil && v.Format >= level, err
}

// RequireVersioning returns NotImplemented, with the fix, if the cluster's format level is too low for a feature that came
// with versioning.
func (e *Engine) RequireVersioning(ctx context.Context, feature string) error {
	return e.requireFormat(ctx, format.Versioning, feature)
}

func (e *Engine) requireFormat(ctx context.Context, level uint32, feature string) error {
	if ok, err := e.hasFormat(ctx, level); ok || err != nil {
		return err
	}
	return e.d.Cluster.View().Require(level, feature)
}

// OpenVersion is OpenParts for any version. A version that does not exist is NoSuchVersion.
func (e *Engine) OpenVersion(ctx context.Context, bucket, key string, id metadata.VersionID, withBody bool, parts metadata.PartSelection) (*Object, error) {
	if id.IsZero() {
		return e.OpenParts(ctx, bucket, key, withBody, parts)
	}
	q := &metadata.Query{Op: metadata.QueryGetVersion, Key: key, Target: id, WithBody: withBody, Select: parts}
	if id.Null && e.d.Cluster.View().Format < format.Versioning {
		// The current version shows whether this node's view is outdated, so group 0 is not needed.
		o, err := e.OpenParts(ctx, bucket, key, withBody, parts)
		if err == nil && o.Versioned {
			o.Close()
		} else if _, marker := errors.AsType[*DeleteMarkerError](err); !marker {
			return o, err
		}
		return e.open(ctx, bucket, q)
	}
	switch ok, err := e.hasVersioning(ctx); {
	case err != nil:
		return nil, err
	case !ok:
		return nil, oerr.Errorf("object.open", oerr.NoSuchVersion, "key %q has no version %s", key, id)
	}
	return e.open(ctx, bucket, q)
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

// DeleteVersion is Delete for any version. A version that does not exist is a success, and a locked one is ObjectLocked.
func (e *Engine) DeleteVersion(ctx context.Context, req *DeleteRequest) (DeleteResult, error) {
	if err := e.checkStatedTime(ctx, req.StatedTime); err != nil {
		return DeleteResult{}, err
	}
	if err := e.checkWriteID(ctx, req.WriteID); err != nil {
		return DeleteResult{}, err
	}
	cmd := &metadata.Command{Op: metadata.OpDelete, Key: req.Key, Precondition: req.Precondition, StatedTime: req.StatedTime,
		WriteID: req.WriteID}
	if !req.Version.IsZero() {
		switch ok, err := e.hasVersioning(ctx); {
		case err != nil:
			return DeleteResult{}, err
		case ok:
			cmd.Op = metadata.OpDeleteVersion
			cmd.Target = req.Version
			cmd.BypassGovernance = req.BypassGovernance
		case !req.Version.Null:
			_, err := e.bucket(ctx, req.Bucket)
			return DeleteResult{}, err
		}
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
	ok, err := e.hasVersioning(ctx)
	if err != nil {
		return ListVersionsResult{}, err
	}
	var page ListVersionsResult
	if ok {
		ans, err := e.query(ctx, req.Bucket, &metadata.Query{Op: metadata.QueryVersions, Prefix: req.Prefix, Delimiter: req.Delimiter,
			After: req.After, Target: req.AfterVersion, Max: min(req.Max, metadata.MaxListKeys)})
		if err != nil {
			return page, oerr.Wrap("object.list_versions", err)
		}
		page = ListVersionsResult{Versions: ans.Versions, Prefixes: ans.Prefixes, Truncated: ans.Truncated, NextKey: ans.Next}
	} else {
		current, err := e.List(ctx, &req.ListRequest)
		if err != nil {
			return page, err
		}
		page = ListVersionsResult{Prefixes: current.Prefixes, Truncated: current.Truncated, NextKey: current.Next}
		for _, entry := range current.Entries {
			page.Versions = append(page.Versions, metadata.VersionEntry{Entry: entry, Latest: true})
		}
	}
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
	if err := e.RequireVersioning(ctx, "changing tags or object lock"); err != nil {
		return metadata.VersionID{}, err
	}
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

// checkAttributes refuses the tags or lock of a new object before its body is read, if the commit would refuse them.
func (e *Engine) checkAttributes(ctx context.Context, bucket string, tags []metadata.Pair, lock metadata.Lock) error {
	if len(tags) > 0 {
		if err := e.RequireVersioning(ctx, "tagging"); err != nil {
			return err
		}
	}
	if lock == (metadata.Lock{}) {
		return nil
	}
	status, err := e.BucketStatus(ctx, bucket)
	if err == nil && !status.Settings.Lock.Enabled {
		return oerr.Errorf("object.put", oerr.LockNotEnabled, "object lock is not enabled for bucket %q", bucket)
	}
	return err
}
