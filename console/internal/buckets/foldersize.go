package buckets

import (
	"strings"

	"objstore/console/internal/ui"
)

// folderSizeURL returns the address of a folder's size, or "" for a whole bucket, whose settings have its usage.
func folderSizeURL(bucket, prefix string, versions bool) string {
	if prefix == "" {
		return ""
	}
	return listingURL("folder/size", bucket, prefix, versions)
}

// showFolderSize counts what one list request returns, so it needs no other right than to list the folder.
func showFolderSize(c *ui.Call, bucket string) error {
	v := &folderView{Bucket: bucket, Prefix: c.Query("prefix"), Versions: showsVersions(c)}
	if !strings.HasSuffix(v.Prefix, "/") {
		return ui.Invalid("The address does not name a folder. Open the folder from its bucket.")
	}
	page, err := v.list(c, "")
	if err != nil {
		return err
	}
	v.Contents, v.More = describeContents(page, v.Versions), page.next != ""
	if v.Versions || (knownVersioning(c, bucket) != versioningOff && c.Viewer.Can("s3:ListBucketVersions", bucket, "")) {
		v.SwitchURL = folderSizeURL(bucket, v.Prefix, !v.Versions)
	}
	return c.Render("folder-size.html", "Size of "+v.Name(), v)
}
