package console

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// confirmFolder confirms the open page's deletion, and waits until it has ended.
func confirmFolder(b *browser.Browser) {
	b.Fill("[name=confirm]", " Delete")
	b.Click("#start")
	b.Await("main:not(.deleting) #outcome", "inished")
}

func (c *cluster) requireKeys(t *testing.T, bucket string, want ...string) {
	t.Helper()
	if got := c.storedKeys(t, bucket); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Fatalf("the bucket has %q, want %q", got, want)
	}
}

func TestDeletingAFolderTouchesNothingElse(t *testing.T) {
	const bucket = "folder-edges"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	outside := []string{"logs", "logs-2024/a", "logs0", "Logs/a", "a", "x\n/a", "x\r\n/a"}
	folders := []string{"logs/../", "logs//", "logs /", "/", "*/", "x\r/", "<b>&prefix=/"}
	left := slices.Concat(outside, []string{"logs/", "logs/\x01", "logs/deep/er"})
	for _, folder := range folders {
		left = append(left, folder+"a")
	}
	for _, key := range left {
		c.put(t, bucket, key, []byte("text"))
	}
	b := c.signIn(t, c.root())
	address := c.page("folder/delete?bucket=" + bucket + "&prefix=")
	b.Open(address + "logs/")
	state := "state=" + url.QueryEscape(fieldValue(b, "[name=state]"))
	for _, p := range []post{{address, state + "&confirm=delete"}, {address + "logs", state + "&confirm=delete"},
		{address + "%zz/", state + "&confirm=delete"}, {address + "logs/", state + "&confirm=no"}, {address + "logs/", "confirm=delete"}} {
		if got := browser.Eval[string](b, sendPost, p); !strings.HasPrefix(got, fmt.Sprint(http.StatusBadRequest)) {
			t.Errorf("%v: %s", p, got)
		}
	}
	for _, folder := range folders {
		b.Open(address + url.QueryEscape(folder))
		confirmFolder(b)
		left = slices.DeleteFunc(left, func(key string) bool { return key == folder+"a" })
		c.requireKeys(t, bucket, left...)
	}

	b.Open(c.page("objects?prefix=logs/&bucket=" + bucket))
	b.Screenshot("folder-listing")
	b.Follow("#delete-folder")
	requireShown(t, b, "main", bucket+"/logs/", "3 objects (12 B)", "logs/deep/er", "deleting is permanent")
	b.Screenshot("folder-confirm")
	c.put(t, bucket, "logs/late", nil)
	confirmFolder(b)
	requireShown(t, b, "#deletion", "Permanently deleted 3 objects.", "Kept 1 object written after")
	c.requireKeys(t, bucket, append(outside, "logs/late")...)
}

func TestAUserWhoMayOnlyListSeesAFoldersSize(t *testing.T) {
	testcluster.Soak(t)
	const bucket = "folder-size"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	for _, key := range []string{"<b>&/a", "<b>&/deep/b", "<b>&-other/c", "top"} {
		c.put(t, bucket, key, []byte("text"))
	}
	b := c.signIn(t, c.addUser(t, "folder-lister"))
	address := c.page("folder/size?bucket=" + bucket + "&prefix=")
	if status := b.Open(address + url.QueryEscape("<b>&/")); status != http.StatusForbidden {
		t.Errorf("without the right to list, the status is %d: %s", status, b.Text("main"))
	}
	c.putPolicy(t, bucket, statement("Allow", "s3:ListBucket", bucket))
	b.Open(c.page("objects?bucket=" + bucket))
	b.Screenshot("folder-size-listing")
	b.Follow(".folder:nth-child(2) .folder-size")
	requireShown(t, b, "main", bucket+"/<b>&/", "2 objects (8 B)")
	b.Screenshot("folder-size")
	b.Follow("#open")
	if n := b.Count("#delete-folder, .delete-folder"); n != 0 {
		t.Errorf("%d links offer to delete", n)
	}
	b.Follow("#folder-size")
	requireShown(t, b, "#contents", "2 objects (8 B)")
	if status := b.Open(address + "top"); status != http.StatusBadRequest {
		t.Errorf("a key has the status %d: %s", status, b.Text("main"))
	}
}

func TestABigFolderIsDeletedInStepsAndRefusalsAreNamed(t *testing.T) {
	testcluster.Soak(t)
	const bucket = "folder-big"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	client := c.s3(c.root())
	var protected []string
	var puts errgroup.Group
	puts.SetLimit(32)
	for i := range 1060 {
		key := fmt.Sprintf("run/%04d", i)
		if i%20 == 0 {
			key += ".keep"
			protected = append(protected, key)
		}
		puts.Go(func() error {
			_, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: new(bucket), Key: &key})
			return err
		})
	}
	must.Succeed(t, puts.Wait())
	c.putPolicy(t, bucket, statement("Deny", "s3:DeleteObject", bucket+"/*.keep"))
	b := c.signIn(t, c.addUser(t, "folder-cleaner", "read-write"))
	b.Open(c.page("objects?bucket=" + bucket))
	b.Follow(".folder-size")
	requireShown(t, b, "main", "more than 1,000 objects", "mc du")
	b.Follow("#back")
	b.Follow(".delete-folder")
	requireShown(t, b, "#contents", "more than 1,000 objects")
	b.Fill("[name=confirm]", "delete")
	browser.Eval[bool](b, `() => { for (const id of ["start", "stop"]) document.getElementById(id).click(); return true; }`)
	b.Await("main:not(.deleting) #outcome", "Not finished")
	c.requireContent(t, bucket, "run/1001", "")
	b.Screenshot("folder-stopped")

	b.Click("#continue")
	b.Await("#outcome", "Finished")
	requireShown(t, b, "main", "53 deletes failed", "deleted 1,007 objects", "run/0000.keep", "run/0980.keep", "Denied", "and 3 more")
	c.requireKeys(t, bucket, protected...)
}

func TestDeletingAVersionedFolderSaysWhatRemains(t *testing.T) {
	const bucket = "folder-versions"
	c := sharedCluster(t)
	client := c.s3(c.root())
	c.addBucket(t, bucket)
	c.put(t, bucket, "d/a", []byte("null version"))
	c.setVersioning(t, bucket, types.BucketVersioningStatusEnabled)
	for _, key := range []string{"d/a", "d/held", "other"} {
		c.put(t, bucket, key, []byte("text"))
	}
	b, address := c.signIn(t, c.root()), c.page("folder/delete?prefix=d/&bucket="+bucket)
	b.Open(address)
	requireShown(t, b, "#effect", "can be restored", "No space is freed")
	c.setVersioning(t, bucket, types.BucketVersioningStatusSuspended)
	confirmFolder(b)
	requireShown(t, b, "#problem", "no longer on")
	c.requireKeys(t, bucket, "d/a", "d/held", "other")

	c.setVersioning(t, bucket, types.BucketVersioningStatusEnabled)
	_, err := client.PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{Bucket: new(bucket),
		ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: "Enabled"}})
	must.Succeed(t, err)
	_, err = client.PutObjectLegalHold(t.Context(), &s3.PutObjectLegalHoldInput{Bucket: new(bucket), Key: new("d/held"),
		LegalHold: &types.ObjectLockLegalHold{Status: "ON"}})
	must.Succeed(t, err)
	b.Click("#continue")
	b.Await("#deleted", "Marked 2 objects as deleted")

	b.Open(c.page("folder/size?prefix=d/&bucket=" + bucket))
	requireShown(t, b, "#contents", "0 objects")
	b.Follow("#switch")
	requireShown(t, b, "#contents", "3 versions (20 B) and 2 delete markers")

	b.Open(address)
	b.Follow("#switch")
	requireShown(t, b, "#deletion", "3 versions (20 B) and 2 delete markers", "cannot be undone")
	b.Screenshot("folder-versions")
	confirmFolder(b)
	requireShown(t, b, "#deletion", "Permanently deleted 2 versions. Removed 1 delete marker.", "object lock", "would become current")
	b.Screenshot("folder-refused")
	c.requireKeys(t, bucket, "other")
	left, err := client.ListObjectVersions(t.Context(), &s3.ListObjectVersionsInput{Bucket: new(bucket), Prefix: new("d/")})
	must.Succeed(t, err)
	if len(left.Versions) != 1 || len(left.DeleteMarkers) != 1 {
		t.Errorf("%d versions and %d markers remain, want one of each", len(left.Versions), len(left.DeleteMarkers))
	}
}
