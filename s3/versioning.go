package s3

import (
	"encoding/xml"
	"errors"
	"net/http"

	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

type versioningXML struct {
	XMLName        xml.Name     `xml:"VersioningConfiguration"`
	Status         string       `xml:"Status"`
	MFADelete      string       `xml:"MfaDelete"`
	MinIOMFA       string       `xml:"MFADelete"`      // as minio-py and minio-java spell it
	ExcludeFolders xmlBool      `xml:"ExcludeFolders"` // a MinIO extension
	Other          []unknownXML `xml:",any"`
}

// state returns the value for metadata.BucketSettings.Versioning.
func (in *versioningXML) state() (uint8, error) {
	if err := refuseUnknown("VersioningConfiguration", in.Other); err != nil {
		return 0, err
	}
	for _, mfa := range []string{in.MFADelete, in.MinIOMFA} {
		switch mfa {
		case "", "Disabled":
		case "Enabled":
			return 0, apierr.Errorf(apierr.NotImplemented, "MFA delete is not implemented. Use object lock, or deny s3:DeleteObjectVersion in a policy.")
		default:
			return 0, apierr.Errorf(apierr.MalformedXML, "MfaDelete must be Enabled or Disabled.")
		}
	}
	switch {
	case bool(in.ExcludeFolders):
		return 0, apierr.Errorf(apierr.NotImplemented, "ExcludeFolders in VersioningConfiguration is not implemented.")
	case in.Status == "Enabled":
		return metadata.VersioningEnabled, nil
	case in.Status == "Suspended":
		return metadata.VersioningSuspended, nil
	}
	return 0, apierr.Errorf(apierr.MalformedXML, "The versioning Status must be Enabled or Suspended.")
}

func putBucketVersioning(q *request) error {
	var in versioningXML
	if err := q.readRequiredXML(MaxConfigXML, false, &in); err != nil {
		return err
	}
	state, err := in.state()
	if err != nil {
		return err
	}
	err = q.configureBucket(metadata.SetVersioning, metadata.BucketSettings{Versioning: state})
	if oerr.Is(err, oerr.InvalidBucketState) {
		return apierr.Errorf(apierr.InvalidBucketState, "Versioning cannot be suspended in a bucket with object lock or replication. "+
			"DeleteBucketReplication ends replication; object lock is permanent.")
	}
	if err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}

func getBucketVersioning(q *request) error {
	status, err := q.bucketStatus()
	if err != nil {
		return err
	}
	x := newXML()
	x.raw("<VersioningConfiguration" + xmlNS + ">")
	switch status.Settings.Versioning {
	case metadata.VersioningEnabled:
		x.elem("Status", "Enabled")
	case metadata.VersioningSuspended:
		x.elem("Status", "Suspended")
	}
	x.close("VersioningConfiguration")
	return q.sendXML(http.StatusOK, x)
}

// versionID returns the version that the versionId parameter addresses. Without the parameter it is zero.
func (q *request) versionID() (metadata.VersionID, error) {
	if !q.query.Has("versionId") {
		return metadata.VersionID{}, nil
	}
	return parseVersionID(q.query.Get("versionId"))
}

// parseVersionID parses an ID from a client. Text in another format names a version that cannot exist.
func parseVersionID(text string) (metadata.VersionID, error) {
	if text == "" {
		return metadata.VersionID{}, apierr.Errorf(apierr.InvalidArgument, "Version id cannot be the empty string").With("ArgumentName", "versionId")
	}
	id, err := metadata.ParseVersionID(text)
	if err != nil {
		return id, apierr.New(apierr.NoSuchVersion).With("VersionId", printable(text))
	}
	return id, nil
}

// openVersion opens a version of any object with at least the selected parts. It does not authorize the version.
func (q *request) openVersion(bucket, key string, id metadata.VersionID, withBody bool, parts metadata.PartSelection) (*object.Object, error) {
	return q.h.deps.Engine.OpenVersion(q.ctx(), bucket, key, id, withBody, parts)
}

// updateVersion changes an attribute of the request's version, and sets x-amz-version-id.
func (q *request) updateVersion(req *object.UpdateRequest) (err error) {
	if req.Version, err = q.versionID(); err != nil {
		return err
	}
	if err := q.authorizeAgain(); err != nil {
		return err
	}
	req.Bucket = q.bucket
	req.Key = q.key
	req.Expect = q.authorizedVersion()
	id, err := q.h.deps.Engine.UpdateVersion(q.writeCtx(), req)
	q.auditUpdate(req, id, err)
	if oerr.Is(err, oerr.PreconditionFailed) { // the client set no condition, and a retry is authorized anew
		return oerr.ByClient(apierr.Errorf(apierr.ServiceUnavailable, "The object was replaced during the request. Try again."))
	}
	if err != nil {
		q.setDeleteMarker(err)
	} else if !id.IsZero() {
		q.w.set("X-Amz-Version-Id", id.String())
	}
	return err
}

// setVersionID adds x-amz-version-id for a version that was read or written, if its bucket has versioning. As in S3,
// only reads name the null version.
func (q *request) setVersionID(v *metadata.Version) {
	if id := q.shownVersionID(v); id != "" {
		q.w.set("X-Amz-Version-Id", id)
	}
}

// shownVersionID returns the ID that setVersionID sends, or "".
func (q *request) shownVersionID(v *metadata.Version) string {
	if v.Versioned || (v.Bucket.Versioning != metadata.VersioningOff && !q.op.writes()) {
		return v.VersionID().String()
	}
	return ""
}

// setDeleteMarker adds the headers of the 404 or 405 response, if a delete marker caused the error.
func (q *request) setDeleteMarker(err error) {
	if marker, ok := errors.AsType[*object.DeleteMarkerError](err); ok {
		q.w.set("X-Amz-Delete-Marker", "true")
		q.w.set("X-Amz-Version-Id", marker.Version.String())
		q.w.set("Last-Modified", seconds(marker.ModTime).UTC().Format(http.TimeFormat))
	}
	if oerr.Is(err, oerr.IsDeleteMarker) {
		q.w.set("X-Amz-Delete-Marker", "true")
		q.w.set("Allow", http.MethodDelete)
	}
}
