package s3

import (
	"net/http"

	"objstore/s3/apierr"
)

// nullVersion is the version ID of every object in an unversioned bucket.
const nullVersion = "null"

// listObjectVersions lists each object as its only version.
func listObjectVersions(q *request) error {
	l, err := q.readListing("key-marker")
	if err != nil {
		return err
	}
	versionMarker := q.query.Get("version-id-marker")
	switch {
	case versionMarker == "":
	case l.After == "":
		return apierr.Errorf(apierr.InvalidArgument, "A version-id-marker needs a key-marker.").With("ArgumentName", "version-id-marker")
	case versionMarker != nullVersion:
		return apierr.Errorf(apierr.InvalidArgument, "The bucket is unversioned, so version-id-marker must be null.").With("ArgumentName", "version-id-marker")
	}
	page, err := q.page(&l)
	if err != nil {
		return err
	}
	x := newXML()
	x.url = l.url
	x.raw("<ListVersionsResult" + xmlNS + ">")
	x.elem("Name", q.bucket)
	x.name("Prefix", l.Prefix)
	x.name("KeyMarker", l.After)
	x.elem("VersionIdMarker", versionMarker)
	if page.Truncated {
		x.name("NextKeyMarker", page.Next)
		x.elem("NextVersionIdMarker", nullVersion)
	}
	x.pageFields(&l, page.Truncated)
	for i := range page.Entries {
		x.open("Version")
		x.name("Key", page.Entries[i].Key)
		x.elem("VersionId", nullVersion)
		x.bool("IsLatest", true)
		q.entryFields(x, &page.Entries[i], true)
		x.close("Version")
	}
	for _, prefix := range page.Prefixes {
		x.commonPrefix(prefix)
	}
	x.close("ListVersionsResult")
	return q.sendXML(http.StatusOK, x)
}
