package buckets

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"objstore/console/internal/ui"
	"objstore/internal/base/parse"
)

// maxCrumbs bounds the folders in the breadcrumbs. A key can have 1,024 of them.
const maxCrumbs = 8

// folder is a link to a prefix that ends in a slash.
type folder struct{ Name, URL string }

// folderRow is a folder in a listing.
type folderRow struct {
	folder
	SizeURL   string
	DeleteURL string // empty if that is not offered
}

// objectsView is the data of objects.html.
type objectsView struct {
	Tabs   tabs
	Bucket string
	Prefix string // the folder, which receives uploads
	Filter string // the rest of the listed prefix
	Crumbs []folder

	Versions   bool // deleted objects and old versions are shown
	Versioning versioning
	SwitchURL  string // shows or hides the versions; empty if that is not offered

	Denied  bool
	Folders []folderRow
	Rows    []row
	Pager   ui.Pager

	DeleteURL, RestoreURL string

	FolderSizeURL, DeleteFolderURL string // empty if that is not offered

	CanUpload, CanDelete bool
}

// EncodedPrefix returns Prefix for a form field.
func (v *objectsView) EncodedPrefix() string { return url.QueryEscape(v.Prefix) }

// DeleteEffect says what deleting a row does.
func (v *objectsView) DeleteEffect() string {
	if v.Versions {
		return "Deleting a version is permanent."
	}
	return v.Versioning.DeleteEffect()
}

// listingURL returns the address of a listing's first page, or of an action that returns to it.
func listingURL(page, bucket, prefix string, versions bool) string {
	if versions {
		return ui.URL(page, "bucket", bucket, "prefix", prefix, "versions", "1")
	}
	return ui.URL(page, "bucket", bucket, "prefix", prefix)
}

func showsVersions(c *ui.Call) bool { return c.Query("versions") == "1" }

func showObjects(c *ui.Call, bucket string) error {
	query := c.R.URL.Query()
	prefix := c.Query("prefix")
	versions := showsVersions(c)
	page, err := list(c, &listRequest{bucket: bucket, prefix: prefix, delimiter: "/", versions: versions, after: position(query), limit: pageSize})
	denied := err != nil && ui.StatusOf(err) == http.StatusForbidden
	if err != nil && !denied {
		return err
	}
	if denied && !c.IsRefresh() { // the viewer may still upload, or list a longer prefix
		c.Problem = err
	}
	v := &objectsView{Bucket: bucket, Prefix: folderOf(prefix), Versions: versions, Versioning: knownVersioning(c, bucket), Denied: denied,
		Pager:      newPager(listingURL("objects", bucket, prefix, versions), query, page.next),
		DeleteURL:  samePage(listingURL("objects/delete", bucket, prefix, versions), query),
		RestoreURL: samePage(listingURL("object/restore", bucket, prefix, versions), query)}
	v.Filter, v.Crumbs = prefix[len(v.Prefix):], breadcrumbs(bucket, v.Prefix, versions)
	v.CanUpload = c.Viewer.Can("s3:PutObject", bucket, v.Prefix+"file")
	if versions || (v.Versioning != versioningOff && c.Viewer.Can("s3:ListBucketVersions", bucket, "")) {
		v.SwitchURL = listingURL("objects", bucket, prefix, !versions)
	}
	for _, name := range page.folders {
		v.Folders = append(v.Folders, folderRow{folder{markSpaces(strings.TrimSuffix(strings.TrimPrefix(name, v.Prefix), "/")) + "/",
			listingURL("objects", bucket, name, versions)}, folderSizeURL(bucket, name, versions), deleteFolderURL(c, bucket, name, versions)})
	}
	v.Rows = newRows(c, bucket, page.entries, v.Versioning)
	v.CanDelete = slices.ContainsFunc(v.Rows, func(r row) bool { return r.CanDelete })
	if v.Filter == "" && len(v.Folders)+len(v.Rows) > 0 { // beside a filtered list, it would seem to delete only that
		v.FolderSizeURL = folderSizeURL(bucket, v.Prefix, versions)
		v.DeleteFolderURL = deleteFolderURL(c, bucket, v.Prefix, versions)
	}
	v.Tabs = newTabs(c, bucket, "objects")
	return c.Render("objects.html", bucket+"/"+prefix, v)
}

// breadcrumbs returns links to the bucket and to each folder of prefix. One link stands for the outer folders of a deep path.
func breadcrumbs(bucket, prefix string, versions bool) []folder {
	crumbs := []folder{{bucket, listingURL("objects", bucket, "", versions)}}
	names := strings.Split(prefix, "/")
	names = names[:len(names)-1]
	end := 0
	for i, name := range names {
		end += len(name) + 1
		switch left := len(names) - i; {
		case left > maxCrumbs:
			continue
		case left == maxCrumbs && i > 0:
			name = "…"
		}
		crumbs = append(crumbs, folder{markSpaces(name), listingURL("objects", bucket, prefix[:end], versions)})
	}
	return crumbs
}

// openPrefix leads to a prefix or a new folder that was typed in the folder "in". S3 has no folders, so nothing is stored.
func openPrefix(c *ui.Call, bucket string) error {
	parent, err := url.QueryUnescape(c.Query("in"))
	if err != nil {
		return ui.Invalid("The address does not name a folder. Open the folder from its bucket.")
	}
	if !c.R.URL.Query().Has("folder") {
		return c.Redirect(listingURL("objects", bucket, findPrefix(c, bucket, parent), showsVersions(c)), "")
	}
	name := strings.Trim(parse.Trim(c.Query("folder")), "/")
	if name == "" {
		return ui.Invalid("The folder needs a name.")
	}
	return c.Redirect(listingURL("objects", bucket, parent+name+"/", showsVersions(c)), "")
}

// findPrefix returns the prefix that a search in the folder parent means. Pasted text often has spaces around it, or is a
// full key. A name can have such spaces too, or repeat its folder's name, so the literal reading is tried first.
func findPrefix(c *ui.Call, bucket, parent string) string {
	text := parse.Trim(c.Query("prefix"))
	if key, ok := strings.CutPrefix(text, "s3://"+bucket+"/"); ok {
		return key
	}
	readings := []string{parent + c.Query("prefix"), parent + text}
	if strings.Contains(text, "/") {
		readings = append(readings, text, strings.TrimPrefix(text, bucket+"/"))
	}
	for _, prefix := range slices.Compact(readings) {
		page, err := list(c, &listRequest{bucket: bucket, prefix: prefix, delimiter: "/", versions: showsVersions(c), limit: 1})
		if err == nil && len(page.folders)+len(page.entries) > 0 {
			return prefix
		}
	}
	return parent + strings.TrimPrefix(text, parent) // its page says that nothing matches, or shows the error
}
