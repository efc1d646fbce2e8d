package buckets

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"objstore/console/internal/ui"
	"objstore/internal/edge/sigv4"
)

// deleteReport is the outcome of deleting a selection, and the data of delete-failed.html.
type deleteReport struct {
	deleteCounts

	Failures []deleteFailure
	status   int // of the first failure
	Back     string
}

// deleteCounts counts successful deletes by their effect.
type deleteCounts struct{ Permanent, Marked, Suspended, Versions, Markers int64 }

type deleteFailure struct{ Key, Version, Reason string }

// deleteObjects deletes the entries in the form's "target" fields.
func deleteObjects(c *ui.Call, bucket string) error {
	targets, err := parseTargets(c.R.PostForm["target"])
	if err != nil {
		return err
	}
	if err := checkStillVersioned(c, bucket); err != nil {
		return err
	}
	// Each key gets its own request, because the XML body of DeleteObjects cannot carry every key.
	report := deleteEach(targets, c.Message, func(e *entry) (http.Header, error) { return deleteShown(c, bucket, e) })
	report.Back = returnURL(c, bucket)
	if len(report.Failures) == 0 {
		return c.Redirect(report.Back, report.Summary())
	}
	message := "The delete failed."
	if len(targets) > 1 {
		message = fmt.Sprintf("%d of %d deletes failed.", len(report.Failures), len(targets))
	}
	c.Problem = &ui.Error{Status: report.status, Message: message}
	return c.Render("delete-failed.html", "Delete failed", report)
}

func parseTargets(values []string) ([]entry, error) {
	if len(values) == 0 || len(values) > pageSize {
		return nil, ui.Invalid("Select 1 to %d objects to delete.", pageSize)
	}
	targets := make([]entry, len(values))
	for i, value := range values {
		var err error
		if targets[i], err = parseTarget(value); err != nil {
			return nil, err
		}
	}
	return targets, nil
}

// checkStillVersioned refuses a form whose page promised that the old data would remain, if that is no longer true.
func checkStillVersioned(c *ui.Call, bucket string) error {
	if versioning(c.Field("versioning")) != versioningEnabled {
		return nil
	}
	state, err := getVersioning(c, bucket)
	if err == nil && state != versioningEnabled {
		return &ui.Error{Status: http.StatusConflict, Message: "Versioning is no longer on in this bucket, so this request changed nothing. Reload the page and try again."}
	}
	return err
}

var errReplaced = conflict("Someone has written or deleted this object since the page was loaded, so nothing was changed. Reload the page.")

// deleteEntry sends one DELETE. A write takes over the name of an object and, unless versioning is on, the ID of the null
// version or marker. The DELETE must not remove such a write, so it compares the ETag that was listed.
func deleteEntry(c *ui.Call, bucket string, e *entry) (http.Header, error) {
	request := e.request(http.MethodDelete, bucket)
	switch {
	case e.ETag == "" && e.Version != nullVersion: // no write can take over its ID
	case c.Viewer.Can("s3:GetObject", bucket, e.Key): // If-Match needs that action
		request.Header = http.Header{"If-Match": {cmp.Or(e.ETag, `""`)}} // a marker's ETag is empty
	default:
		if err := checkListed(c, bucket, e); err != nil {
			return nil, err
		}
	}
	return sendConditional(c, request)
}

// deleteShown is deleteEntry for an entry of a page, which may be old. A job that writes a file such
// as _SUCCESS again leaves the same ETag, so this also compares the times, if the viewer may list them.
func deleteShown(c *ui.Call, bucket string, e *entry) (http.Header, error) {
	if e.ETag != "" && c.Viewer.Can("s3:GetObject", bucket, e.Key) {
		if err := checkListed(c, bucket, e); err != nil && ui.StatusOf(err) != http.StatusForbidden {
			return nil, err
		}
	}
	return deleteEntry(c, bucket, e)
}

// checkListed returns errReplaced if a listing shows a later write in the entry's place. Unlike
// If-Match, this check is not atomic.
func checkListed(c *ui.Call, bucket string, e *entry) error {
	request := &listRequest{bucket: bucket, prefix: e.Key, limit: 1}
	if e.Version != "" {
		request.versions, request.limit = true, pageSize
	}
	page, err := list(c, request)
	if slices.ContainsFunc(page.entries, func(now entry) bool {
		return now.Key == e.Key && now.Version == e.Version && !now.Marker && (now.ETag != e.ETag || now.Modified.After(e.Modified))
	}) {
		return errReplaced
	}
	return err
}

// sendConditional returns errReplaced if the request's condition does not hold.
func sendConditional(c *ui.Call, request *ui.S3Request) (http.Header, error) {
	header, err := c.S3(request, nil)
	if err != nil && ui.StatusOf(err) == http.StatusPreconditionFailed {
		err = errReplaced
	}
	return header, err
}

// deleteEach continues after a refusal. It stops after a server error, because each further request could take as long to fail.
func deleteEach(targets []entry, message func(error) string, remove func(*entry) (http.Header, error)) *deleteReport {
	report, stopped := &deleteReport{}, false
	for _, target := range targets {
		reason := "Not attempted, because the cluster did not answer."
		if !stopped {
			header, err := remove(&target)
			if err == nil {
				report.count(&target, header)
				continue
			}
			report.status = cmp.Or(report.status, ui.StatusOf(err))
			reason, stopped = message(err), ui.StatusOf(err) >= http.StatusInternalServerError
			if stopped {
				reason = "The delete may still take effect. " + reason
			}
		}
		report.Failures = append(report.Failures, deleteFailure{target.Key, target.Version, reason})
	}
	return report
}

func (r *deleteCounts) count(target *entry, response http.Header) {
	switch marker := response.Get("X-Amz-Delete-Marker") == "true"; {
	case target.Version != "" && marker:
		r.Markers++
	case target.Version != "":
		r.Versions++
	case !marker:
		r.Permanent++
	case response.Get("X-Amz-Version-Id") == nullVersion:
		r.Suspended++
	default:
		r.Marked++
	}
}

// Summary says what was deleted, and whether it can be restored.
func (r *deleteCounts) Summary() string {
	var sentences []string
	add := func(n int64, noun, format string) {
		if n > 0 {
			sentences = append(sentences, fmt.Sprintf(format, ui.Plural(n, noun)))
		}
	}
	add(r.Permanent, "object", "Permanently deleted %s.")
	add(r.Marked, "object", "Marked %s as deleted. The versions remain and can be restored.")
	add(r.Suspended, "object", "Marked %s as deleted. Only versions that were written while versioning was on remain.")
	add(r.Versions, "version", "Permanently deleted %s.")
	add(r.Markers, "delete marker", "Removed %s.")
	return strings.Join(sentences, " ")
}

// returnURL returns the page that the form was on, or the folder of an object that is gone.
func returnURL(c *ui.Call, bucket string) string {
	key := c.Query("key")
	if key == "" {
		return samePage(listingURL("objects", bucket, c.Query("prefix"), showsVersions(c)), c.R.URL.Query())
	}
	if c.Viewer.Can("s3:ListBucketVersions", bucket, "") {
		if newest, err := newestTarget(c, bucket, key); err == nil && newest != "" {
			return objectURL("object", bucket, key)
		}
	}
	return listingURL("objects", bucket, folderOf(key), false)
}

// restoreObject removes the delete marker in the form's "target" field, or copies that version to make it current.
func restoreObject(c *ui.Call, bucket string) error {
	target, err := parseTarget(c.R.PostForm.Get("target"))
	if err != nil {
		return err
	}
	if target.Version == "" {
		return ui.Invalid("The form does not name a version to restore.")
	}
	restore, notice := copyToCurrent, "Restored the version as a new current version."
	if target.Marker {
		restore, notice = removeMarker, "Removed the delete marker."
	}
	if err := restore(c, bucket, &target); err != nil {
		return err
	}
	return c.Redirect(returnURL(c, bucket), notice)
}

// checkNewest refuses a restore if the key's newest version is no longer the one that the page showed.
func checkNewest(c *ui.Call, bucket, key string) error {
	newest, err := newestTarget(c, bucket, key)
	if err == nil && newest != c.Field("newest") {
		return errReplaced
	}
	return err
}

func removeMarker(c *ui.Call, bucket string, marker *entry) error {
	if err := checkNewest(c, bucket, marker.Key); err != nil {
		return err
	}
	_, err := deleteEntry(c, bucket, marker)
	return err
}

func copyToCurrent(c *ui.Call, bucket string, version *entry) error {
	if err := checkStillVersioned(c, bucket); err != nil {
		return err
	}
	header, err := sameEncryption(c, bucket, version)
	if err != nil {
		return err
	}
	// A copy can take long. Its condition is read before checkNewest, so that one of the two sees any write. An object that
	// the viewer cannot read has only the check.
	if current, err := c.S3(&ui.S3Request{Method: http.MethodHead, Bucket: bucket, Key: version.Key}, nil); err == nil {
		header.Set("If-Match", current.Get("ETag"))
	} else if ui.StatusOf(err) == http.StatusNotFound {
		header.Set("If-None-Match", "*")
	}
	if err := checkNewest(c, bucket, version.Key); err != nil {
		return err
	}
	source := "/" + bucket + "/" + sigv4.Escape(version.Key) + "?versionId=" + sigv4.EscapeQuery(version.Version)
	header.Set("X-Amz-Copy-Source", source)
	_, err = sendConditional(c, &ui.S3Request{Method: http.MethodPut, Bucket: bucket, Key: version.Key, Header: header})
	return err
}
