package console

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
)

func (c *cluster) remove(t *testing.T, bucket, key string) {
	t.Helper()
	_, err := c.s3(c.root()).DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &bucket, Key: &key})
	must.Succeed(t, err)
}

// outdatedPages uses a bucket's pages after an S3 client has overwritten what they show.
type outdatedPages struct {
	*cluster
	t      *testing.T
	b      *browser.Browser
	bucket string
	writes int
}

// requireSpared overwrites key behind the open page, and requires that the button then changes nothing.
func (o *outdatedPages) requireSpared(key, button string) {
	o.t.Helper()
	o.writes++
	content := fmt.Sprint("write ", o.writes)
	o.put(o.t, o.bucket, key, []byte(content))
	if status := o.b.Follow(button); status != http.StatusConflict {
		o.t.Fatalf("%s of %s/%s has the status %d: %s", button, o.bucket, key, status, o.b.Text("main"))
	}
	requireShown(o.t, o.b, "main", "nothing was changed")
	o.requireContent(o.t, o.bucket, key, content)
}

func (o *outdatedPages) open(page string) { o.b.Open(o.page(page + "&bucket=" + o.bucket)) }

func (o *outdatedPages) checkDelete(page, button string) {
	o.t.Helper()
	o.put(o.t, o.bucket, "d/a", []byte("listed"))
	o.open(page)
	o.requireSpared("d/a", button)
	o.open(page)
	if strings.HasPrefix(page, "objects?") { // An object's own page knows its time only to the second.
		o.writes-- // The next write has the same bytes, and so the same ETag.
		o.requireSpared("d/a", button)
		o.open(page)
	}
	o.b.Follow(button)
	o.requireKeys(o.t, o.bucket)
}

func (o *outdatedPages) checkSelectionAndFolder() {
	o.t.Helper()
	for _, key := range []string{"d/a", "d/a.bak"} {
		o.put(o.t, o.bucket, key, []byte("listed"))
	}
	o.open("objects?prefix=d/")
	o.b.Click("#select-all")
	o.requireSpared("d/a", "#selection button")
	o.requireKeys(o.t, o.bucket, "d/a")

	o.put(o.t, o.bucket, "d/a.bak", []byte("listed"))
	o.open("folder/delete?prefix=d/")
	o.put(o.t, o.bucket, "d/a", []byte("after the confirmation"))
	confirmFolder(o.b)
	o.requireKeys(o.t, o.bucket, "d/a")
	o.remove(o.t, o.bucket, "d/a")
}

// checkRestore needs the key "r" with the oldest version "first".
func (o *outdatedPages) checkRestore(page string) {
	o.t.Helper()
	const marker, oldest = "tbody tr:first-child .restore", "tbody tr:last-child .restore"
	for _, button := range []string{marker, oldest} {
		o.remove(o.t, o.bucket, "r")
		o.open(page)
		o.requireSpared("r", button)
	}
	o.open(page)
	o.requireSpared("r", oldest)
	o.remove(o.t, o.bucket, "r")
	o.open(page)
	o.b.Follow(marker)
	requireShown(o.t, o.b, "#notice", "Removed the delete marker.")
	o.put(o.t, o.bucket, "r", []byte("last"))
	o.open(page)
	o.b.Follow(oldest)
	o.requireContent(o.t, o.bucket, "r", "first")
}

func TestAnOutdatedPageSparesANewerObject(t *testing.T) {
	c := sharedCluster(t)
	b := c.signIn(t, c.root())
	var buckets []*outdatedPages
	for _, state := range []string{"off", "suspended", "enabled"} {
		o := &outdatedPages{cluster: c, t: t, b: b, bucket: "outdated-" + state}
		buckets = append(buckets, o)
		c.addBucket(t, o.bucket)
		if state != "off" {
			c.setVersioning(t, o.bucket, types.BucketVersioningStatusEnabled)
			c.put(t, o.bucket, "r", []byte("first"))
			if state == "suspended" {
				c.setVersioning(t, o.bucket, types.BucketVersioningStatusSuspended)
			}
			o.checkRestore("object?key=r")
			o.checkRestore("objects?prefix=r&versions=1")
			c.remove(t, o.bucket, "r")
			if state == "suspended" { // the write takes over the marker's ID
				o.open("objects?prefix=r&versions=1")
				b.Click("[form=selection]")
				o.requireSpared("r", "#selection button")
				c.remove(t, o.bucket, "r")
			}
		}
		o.checkDelete("objects?prefix=d/", ".delete")
		o.checkDelete("object?key=d/a", "#actions .delete")
		o.checkSelectionAndFolder()
	}

	// This user may not send If-Match.
	must.Succeed(t, c.admin(t).PutPolicy(t.Context(), "delete-unread",
		[]byte(`{"Statement": {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:DeleteObject"], "Resource": "*"}}`)))
	key := c.addUser(t, "cleaner", "delete-unread")
	b.SignIn(c.Nodes[0].Admin, key.AccessKey, key.Secret)
	for _, o := range buckets {
		o.checkDelete("objects?prefix=d/", ".delete")
	}
	buckets[0].checkSelectionAndFolder()
}
