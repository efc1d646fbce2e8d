package buckets

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"objstore/console/internal/ui"
	"objstore/internal/base/parse"
)

// folderSamples is how many keys the confirmation names.
const folderSamples = 10

// folderView is the data of folder-delete.html: the confirmation, or else a deletion's progress. folder-size.html uses a part.
type folderView struct {
	Bucket, Prefix string
	Versions       bool // every version goes, not only the current objects
	Versioning     versioning
	Progress       folderProgress
	Started        bool

	Contents  string // how much the folder holds
	Samples   []entry
	More      bool // the folder holds more than Samples
	CanDelete bool
	SwitchURL string // leads to the same page with or without old versions; empty if that is not offered
}

// newFolderView refuses a prefix that is not a folder: "logs" would include "logs-2024/", and ""
// the whole bucket.
func newFolderView(c *ui.Call, bucket string) (*folderView, error) {
	if !strings.HasSuffix(c.Query("prefix"), "/") {
		return nil, ui.Invalid("The address does not name a folder, so nothing was deleted. Open the folder from its bucket.")
	}
	return &folderView{Bucket: bucket, Prefix: c.Query("prefix"), Versions: showsVersions(c)}, nil
}

// Name returns the folder's full name.
func (v *folderView) Name() string {
	names := strings.Split(v.Prefix, "/")
	for i := range names {
		names[i] = markSpaces(names[i])
	}
	return v.Bucket + "/" + strings.Join(names, "/")
}

// URL returns the address of a page about the folder.
func (v *folderView) URL(page string) string { return listingURL(page, v.Bucket, v.Prefix, v.Versions) }

// ParentURL returns the address of the listing that holds the folder.
func (v *folderView) ParentURL() string {
	return listingURL("objects", v.Bucket, folderOf(strings.TrimSuffix(v.Prefix, "/")), v.Versions)
}

// State returns Progress for a form field.
func (v *folderView) State() (string, error) {
	state, err := json.Marshal(&v.Progress)
	return string(state), err
}

func (v *folderView) render(c *ui.Call) error {
	return c.Render("folder-delete.html", "Delete "+v.Name(), v)
}

func (v *folderView) list(c *ui.Call, after string) (listPage, error) {
	return list(c, &listRequest{bucket: v.Bucket, prefix: v.Prefix, versions: v.Versions, after: after, limit: stepEntries})
}

func canDelete(c *ui.Call, bucket, key string, versions bool) bool {
	if versions {
		return c.Viewer.Can("s3:DeleteObjectVersion", bucket, key)
	}
	return c.Viewer.Can("s3:DeleteObject", bucket, key)
}

// deleteFolderURL returns the address of a folder's confirmation, or "" if that is not offered.
func deleteFolderURL(c *ui.Call, bucket, prefix string, versions bool) string {
	if prefix == "" || !canDelete(c, bucket, prefix+"file", versions) {
		return ""
	}
	return listingURL("folder/delete", bucket, prefix, versions)
}

func confirmDeleteFolder(c *ui.Call, bucket string) error {
	v, err := newFolderView(c, bucket)
	if err != nil {
		return err
	}
	v.Progress.Cutoff = time.Now()
	page, err := v.list(c, "")
	if err != nil {
		return err
	}
	v.Versioning, v.Contents = knownVersioning(c, bucket), describeContents(page, v.Versions)
	v.Samples, v.More = page.entries[:min(len(page.entries), folderSamples)], len(page.entries) > folderSamples
	v.CanDelete = canDelete(c, bucket, v.Prefix+"file", v.Versions) ||
		slices.ContainsFunc(v.Samples, func(e entry) bool { return canDelete(c, bucket, e.Key, v.Versions) })
	if v.Versioning != versioningOff {
		v.SwitchURL = deleteFolderURL(c, bucket, v.Prefix, !v.Versions)
	}
	return v.render(c)
}

// describeContents counts one page, and says so if the folder has more.
func describeContents(page listPage, versions bool) string {
	var objects, markers, size int64
	for _, e := range page.entries {
		if e.Marker {
			markers++
		} else {
			objects, size = objects+1, size+e.Size
		}
	}
	noun := "object"
	if versions {
		noun = "version"
	}
	text := ui.Plural(objects, noun) + " (" + ui.Bytes(float64(size)) + ")"
	if markers > 0 {
		text += " and " + ui.Plural(markers, "delete marker")
	}
	if page.next != "" {
		return "more than " + text + ". The rest was not counted, and may be far larger"
	}
	return text
}

// deleteFolder takes one step, and shows the form for the next.
func deleteFolder(c *ui.Call, bucket string) error {
	v, err := newFolderView(c, bucket)
	if err != nil {
		return err
	}
	if !strings.EqualFold(parse.Trim(c.Field("confirm")), "delete") {
		c.Problem = ui.Invalid(`Nothing was deleted. Type "delete" to confirm.`)
		return confirmDeleteFolder(c, bucket)
	}
	if v.Progress, err = parseProgress(c.Field("state")); err != nil {
		return err
	}
	v.Started, v.Versioning = true, versioning(c.Field("versioning"))
	if !v.Versions {
		c.Problem = checkStillVersioned(c, bucket)
	}
	if c.Problem == nil {
		d := folderDeletion{folderProgress: &v.Progress, prefix: v.Prefix, versions: v.Versions,
			list: func(after string) (listPage, error) { return v.list(c, after) },
			remove: func(e *entry) (http.Header, error) {
				own := *c // a Call is not safe for concurrent use
				return deleteEntry(&own, bucket, e)
			}}
		c.Problem = d.step(time.Now().Add(stepTime))
		if d.Done && d.Refused > 0 {
			c.Problem = &ui.Error{Status: cmp.Or(d.status, http.StatusConflict),
				Message: "The folder remains, because " + ui.Plural(d.Refused, "delete") + " failed."}
		}
	}
	return v.render(c)
}
