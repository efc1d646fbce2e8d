package buckets

import (
	"embed"

	"objstore/cluster"
	"objstore/console/internal/ui"
)

//go:embed *.html *.css *.js
var files embed.FS

// Section returns the section's pages.
func Section() ui.Section {
	return ui.Section{Name: "buckets", Title: "Buckets", Path: ui.URL("buckets"), Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/buckets", Handle: showBuckets},
		{Pattern: "POST /console/buckets", Handle: createBucket},
		{Pattern: "GET /console/buckets/open", Handle: openBucket},
		{Pattern: "GET /console/bucket", Handle: inBucket(showSettings)},
		{Pattern: "POST /console/bucket/quota", Handle: inBucket(setQuota)},
		{Pattern: "POST /console/bucket/versioning", Handle: inBucket(setVersioning)},
		{Pattern: "POST /console/bucket/delete", Handle: inBucket(deleteBucket)},
		{Pattern: "GET /console/bucket/uploads", Handle: inBucket(showUploads)},
		{Pattern: "POST /console/bucket/uploads/abort", Handle: inBucket(abortUploads)},
		{Pattern: "GET /console/bucket/policy", Handle: inBucket(showPolicy)},
		{Pattern: "POST /console/bucket/policy", Handle: inBucket(savePolicy)},
		{Pattern: "POST /console/bucket/policy/delete", Handle: inBucket(deletePolicy)},
		{Pattern: "GET /console/bucket/lifecycle", Handle: inBucket(showLifecycle)},
		{Pattern: "GET /console/bucket/lifecycle/rule", Handle: inBucket(showRule)},
		{Pattern: "POST /console/bucket/lifecycle/rule", Handle: inBucket(saveRule)},
		{Pattern: "POST /console/bucket/lifecycle/delete", Handle: inBucket(deleteRule)},
		{Pattern: "GET /console/folder/size", Handle: inBucket(showFolderSize)},
		{Pattern: "GET /console/folder/delete", Handle: inBucket(confirmDeleteFolder)},
		{Pattern: "POST /console/folder/delete", Handle: inBucket(deleteFolder)},
		{Pattern: "GET /console/objects", Handle: inBucket(showObjects)},
		{Pattern: "GET /console/objects/open", Handle: inBucket(openPrefix)},
		{Pattern: "POST /console/objects/delete", Handle: inBucket(deleteObjects)},
		{Pattern: "GET /console/object", Handle: inBucket(showObject)},
		{Pattern: "POST /console/object/restore", Handle: inBucket(restoreObject)},
	}}
}

// tabs is the data of the template "bucket-tabs".
type tabs struct {
	Bucket, Current            string
	Uploads, Policy, Lifecycle bool // the viewer may open them
}

func newTabs(c *ui.Call, bucket, current string) tabs {
	return tabs{bucket, current, c.Viewer.Can("s3:ListBucketMultipartUploads", bucket, ""),
		c.Viewer.Can("s3:GetBucketPolicy", bucket, ""), c.Viewer.Can("s3:GetLifecycleConfiguration", bucket, "")}
}

// inBucket passes the URL's parameter "bucket" to a handler, if it is a valid name.
func inBucket(handle func(c *ui.Call, bucket string) error) func(*ui.Call) error {
	return func(c *ui.Call) error {
		bucket := c.Query("bucket")
		if err := checkName(c, bucket); err != nil {
			return err
		}
		return handle(c, bucket)
	}
}

func checkName(c *ui.Call, bucket string) error {
	if bucket == "" {
		return ui.Invalid("The bucket's name is missing.")
	}
	if err := cluster.ValidateBucketName(bucket); err != nil {
		return ui.Invalid("Invalid %s.", c.Message(err))
	}
	return nil
}
