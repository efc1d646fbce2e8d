package buckets

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"objstore/console/internal/ui"
)

// versioning is a bucket's versioning state, in the admin API's words.
type versioning string

const (
	versioningUnknown   versioning = ""
	versioningOff       versioning = "off"
	versioningEnabled   versioning = "enabled"
	versioningSuspended versioning = "suspended"
)

// getVersioning returns versioningUnknown with its error.
func getVersioning(c *ui.Call, bucket string) (versioning, error) {
	var result struct{ Status string }
	if _, err := c.S3(subresource(http.MethodGet, bucket, "versioning"), &result); err != nil {
		return versioningUnknown, err
	}
	if result.Status == "" {
		return versioningOff, nil
	}
	return versioning(strings.ToLower(result.Status)), nil
}

// knownVersioning returns the state for a page that works without it. It does not send a request that would be denied,
// which would fill the audit log.
func knownVersioning(c *ui.Call, bucket string) versioning {
	if !c.Viewer.Can("s3:GetBucketVersioning", bucket, "") {
		return versioningUnknown
	}
	state, _ := getVersioning(c, bucket) // the page then warns that a delete may be permanent
	return state
}

func subresource(method, bucket, name string) *ui.S3Request {
	return &ui.S3Request{Method: method, Bucket: bucket, Query: url.Values{name: {""}}}
}

// Label names the state.
func (v versioning) Label() string {
	switch v {
	case versioningOff:
		return "Off"
	case versioningEnabled:
		return "On"
	case versioningSuspended:
		return "Suspended"
	default:
		return unknown
	}
}

// DeleteEffect says what deleting an object does.
func (v versioning) DeleteEffect() string {
	switch v {
	case versioningOff:
		return "Versioning is off, so deleting is permanent."
	case versioningEnabled:
		return "Deleting leaves a delete marker. The versions remain and can be restored."
	case versioningSuspended:
		return "Versioning is suspended: deleting leaves a delete marker, and permanently removes data that was written while versioning was not on."
	default:
		return "The bucket's versioning state is unknown, so deleting may be permanent."
	}
}

// nullVersion is the ID of what was written while versioning was not on.
const nullVersion = "null"

// entry is an object, a version or a delete marker.
type entry struct {
	Key      string
	Version  string // "" addresses the object, not one of its versions
	Size     int64
	Modified time.Time
	Latest   bool
	Marker   bool
	ETag     string // only of an object or a null version, which the next write replaces
}

// The optional last parts of a Target. An encoded key has no colon.
const (
	markerSuffix  = ":marker"
	timeSeparator = ":time="
	etagSeparator = ":etag="
)

// Target returns the form value that names the entry. parseTarget reads it.
func (e *entry) Target() string {
	target := e.Version + ":" + url.QueryEscape(e.Key)
	if e.Marker {
		target += markerSuffix
	}
	if e.ETag != "" {
		target += timeSeparator + strconv.FormatInt(e.Modified.UnixMilli(), 10) + etagSeparator + e.ETag
	}
	return target
}

// parseTarget refuses an empty key, which would address the bucket.
func parseTarget(value string) (entry, error) {
	version, encoded, _ := strings.Cut(value, ":")
	encoded, etag, _ := strings.Cut(encoded, etagSeparator)
	encoded, written, _ := strings.Cut(encoded, timeSeparator)
	var modified time.Time
	if milliseconds, err := strconv.ParseInt(written, 10, 64); err == nil {
		modified = time.UnixMilli(milliseconds).UTC()
	}
	encoded, marker := strings.CutSuffix(encoded, markerSuffix)
	key, err := url.QueryUnescape(encoded)
	if err != nil || key == "" {
		return entry{}, ui.Invalid("The form does not name an object, so nothing was changed. Reload the page and try again.")
	}
	return entry{Key: key, Version: version, Marker: marker, ETag: etag, Modified: modified}, nil
}

// request returns a request for the entry.
func (e *entry) request(method, bucket string) *ui.S3Request {
	query := url.Values{}
	if e.Version != "" {
		query.Set("versionId", e.Version)
	}
	return &ui.S3Request{Method: method, Bucket: bucket, Key: e.Key, Query: query}
}

// row is an entry with the actions that the viewer is offered.
type row struct {
	entry
	Bucket string
	Name   string // the key without its folder; empty for the object that marks the folder itself
	Newest string // the Target of the key's newest version, which a restore expects; "" if unknown

	CanRead, CanDelete, CanRestore               bool
	DeleteLabel, DeleteQuestion, RestoreQuestion string
}

// newRows returns the rows of a listing's page.
func newRows(c *ui.Call, bucket string, entries []entry, state versioning) []row {
	var newest string
	if len(entries) > 0 && !entries[0].Latest { // the page starts among the versions of a key
		newest, _ = newestTarget(c, bucket, entries[0].Key) // without it, they offer no restore
	}
	rows := make([]row, len(entries))
	for i, e := range entries {
		if e.Latest {
			newest = e.Target()
		}
		rows[i] = newRow(c.Viewer, bucket, e, state)
		rows[i].Newest = newest
	}
	return rows
}

// newestTarget returns the Target of a key's newest version, or "" if it has none.
func newestTarget(c *ui.Call, bucket, key string) (string, error) {
	page, err := listVersions(c, bucket, key, "", 1)
	if err != nil || len(page.entries) == 0 {
		return "", err
	}
	return page.entries[0].Target(), nil
}

func newRow(viewer *ui.Viewer, bucket string, e entry, state versioning) row {
	can := func(action string) bool { return viewer.Can(action, bucket, e.Key) }
	r := row{entry: e, Bucket: bucket, Name: markSpaces(e.Key[len(folderOf(e.Key)):]), DeleteLabel: "Delete permanently"}
	key := `"` + ui.Visible(e.Key) + `"`
	if e.Version == "" {
		r.CanRead, r.CanDelete = can("s3:GetObject"), can("s3:DeleteObject")
		r.DeleteQuestion = "Delete " + key + "? " + state.DeleteEffect()
		if state == versioningEnabled { // only then can it certainly be undone
			r.DeleteLabel = "Delete"
		}
		return r
	}
	r.CanDelete = can("s3:DeleteObjectVersion")
	if e.Marker {
		r.CanRestore = e.Latest && r.CanDelete
		r.DeleteLabel, r.DeleteQuestion = "Remove marker", "Remove this delete marker of "+key+"?"
		r.RestoreQuestion = r.DeleteQuestion + " The version before it, if there is one, becomes current."
		return r
	}
	r.CanRead = can("s3:GetObjectVersion")
	r.CanRestore = !e.Latest && r.CanRead && can("s3:PutObject")
	r.DeleteQuestion = "Permanently delete this version of " + key + "? This cannot be undone."
	r.RestoreQuestion = "Make a copy of this version the current version of " + key + "?"
	if state != versioningEnabled {
		r.RestoreQuestion += " Unless versioning is on, the copy permanently replaces the version named null."
	}
	return r
}

// Link returns the address of a page about the entry.
func (r *row) Link(page string) string {
	return ui.URL(page, "bucket", r.Bucket, "key", r.Key, "version", r.Version)
}

// markSpaces shows the spaces at the ends of a name, which could otherwise not be told from its neighbor.
func markSpaces(name string) string {
	rest := strings.TrimLeft(name, " ")
	inner := strings.TrimRight(rest, " ")
	return strings.Repeat("␣", len(name)-len(rest)) + inner + strings.Repeat("␣", len(rest)-len(inner))
}

// folderOf returns a key or prefix up to and including its last slash.
func folderOf(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }
