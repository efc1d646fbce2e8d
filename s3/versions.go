package s3

import (
	"cmp"
	"net/http"

	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

// nullVersion is the version ID of every object in an unversioned bucket.
const nullVersion = "null"

// listObjectVersions lists versions and delete markers in key order, and the newest of each key first.
func listObjectVersions(q *request) error {
	l, err := q.readListing("key-marker")
	if err != nil {
		return err
	}
	var after metadata.VersionID
	versionMarker := q.query.Get("version-id-marker")
	if versionMarker != "" {
		if l.After == "" {
			return apierr.Errorf(apierr.InvalidArgument, "A version-id-marker needs a key-marker.").With("ArgumentName", "version-id-marker")
		}
		if after, err = metadata.ParseVersionID(versionMarker); err != nil {
			return apierr.Errorf(apierr.InvalidArgument, "version-id-marker must be null or a version ID from a listing.").With("ArgumentName", "version-id-marker")
		}
	}
	page, err := describedPage(q, &l, func() (object.ListVersionsResult, error) { return q.versionsPage(&l, after) }, listedVersions)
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
		x.name("NextKeyMarker", page.NextKey)
		// After a common prefix the marker has no effect, but some paginators send it back without checking for one.
		x.elem("NextVersionIdMarker", cmp.Or(page.NextVersion.String(), nullVersion))
	}
	x.pageFields(&l, page.Truncated)
	for i := range page.Versions {
		q.versionEntry(x, &page.Versions[i])
		q.sendSoFar(x)
	}
	for _, prefix := range page.Prefixes {
		x.commonPrefix(prefix)
		q.sendSoFar(x)
	}
	x.close("ListVersionsResult")
	return q.sendXML(http.StatusOK, x)
}

// versionsPage returns one page.
func (q *request) versionsPage(l *listing, after metadata.VersionID) (object.ListVersionsResult, error) {
	if l.Max == 0 {
		return object.ListVersionsResult{}, q.needBucket()
	}
	return readPage(q, l.Max, func(limit int) (object.ListVersionsResult, pageSize, error) {
		req := object.ListVersionsRequest{ListRequest: l.ListRequest, AfterVersion: after}
		req.Max = limit
		page, err := q.h.deps.Engine.ListVersions(q.ctx(), &req)
		key := func(e *metadata.VersionEntry) string { return e.Key }
		return page, sizeOfPage(page.Versions, key, page.Prefixes, page.Truncated), err
	})
}

func (q *request) versionEntry(x *xmlBuf, e *metadata.VersionEntry) {
	element := "Version"
	if e.DeleteMarker {
		element = "DeleteMarker"
	}
	x.open(element)
	x.name("Key", e.Key)
	x.elem("VersionId", e.VersionID().String())
	x.bool("IsLatest", e.Latest)
	if e.DeleteMarker {
		x.time("LastModified", e.ModTime)
		q.owner(x, "Owner")
	} else {
		q.entryFields(x, &e.Entry, true)
	}
	x.close(element)
}
