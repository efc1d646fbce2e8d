// Package transfer is the console's section for object contents: uploads, downloads and shared links. Its template "upload"
// is the upload area of a folder, and takes a value with the fields Bucket and Prefix.
//
// A file over 16 MiB is sent in parts. Failed requests are retried, and stored parts are not sent
// again. A refusal, such as for the quota, frees them. If the browser crashes, they remain until the
// upload is aborted. Chromium stops an upload whose file changes; other browsers are untested.
package transfer

import (
	"embed"
	"net/url"

	"objstore/console/internal/ui"
)

//go:embed *.html *.js
var files embed.FS

// Section returns the section's routes. Its pages belong to the buckets in the navigation.
func Section() ui.Section {
	return ui.Section{Name: "buckets", Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/download", Handle: download},
		{Pattern: "GET /console/share", Handle: share},
		{Pattern: "POST /console/share", Handle: share},
		{Pattern: "POST /console/upload/begin", Handle: beginUpload, Script: true},
		{Pattern: "POST /console/upload/object", Handle: putObject, Script: true},
		{Pattern: "POST /console/upload/part", Handle: putPart, Script: true},
		{Pattern: "POST /console/upload/complete", Handle: completeUpload, Script: true},
		{Pattern: "POST /console/upload/abort", Handle: abortUpload, Script: true},
	}}
}

// readRequest returns a request for the object, or its version, that the URL names.
func readRequest(c *ui.Call, method string) (*ui.S3Request, error) {
	bucket, key, err := c.Object()
	req := &ui.S3Request{Method: method, Bucket: bucket, Key: key, Query: url.Values{}}
	if version := c.Query("version"); version != "" {
		req.Query.Set("versionId", version)
	}
	return req, err
}
