package console

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
)

// requireShown fails unless the matching elements contain every text.
func requireShown(t *testing.T, b *browser.Browser, selector string, texts ...string) {
	t.Helper()
	shown := b.Text(selector)
	for _, text := range texts {
		if !strings.Contains(shown, text) {
			t.Fatalf("%s does not show %q; the page:\n%.3000s", selector, text, b.Text("main"))
		}
	}
}

// submitField fills the only text field of a form, submits it and returns the HTTP status.
func submitField(b *browser.Browser, form, text string) int {
	b.Fill(form+" input:not([type=hidden])", text)
	return b.Follow(form + " button")
}

func fieldValue(b *browser.Browser, selector string) string {
	return browser.Eval[string](b, `(selector) => document.querySelector(selector).value`, selector)
}

func (c *cluster) setVersioning(t *testing.T, bucket string, status types.BucketVersioningStatus) {
	t.Helper()
	_, err := c.s3(c.root()).PutBucketVersioning(t.Context(),
		&s3.PutBucketVersioningInput{Bucket: &bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: status}})
	must.Succeed(t, err)
}

func TestCreateConfigureAndDeleteABucket(t *testing.T) {
	const bucket = "training-data"
	c := sharedCluster(t)
	b := c.signIn(t, c.root())

	b.Open(c.page("buckets"))
	if status := submitField(b, "#create", "Training_Data"); status != http.StatusBadRequest || fieldValue(b, "#create [name=name]") != "Training_Data" {
		t.Fatalf("an invalid name got status %d, or was not kept: %s", status, b.Text("main"))
	}
	requireShown(t, b, "#problem", "lower-case letters")
	b.Screenshot("buckets-refused")
	submitField(b, "#create", " s3://"+bucket+"/ ")
	requireShown(t, b, "#objects", "no objects")
	b.Screenshot("objects-empty")
	b.Open(c.page("buckets"))
	submitField(b, "#create", bucket)
	requireShown(t, b, "#problem", "already exists")

	c.put(t, bucket, "shard-0", make([]byte, 1400<<10))
	b.Open(c.page("bucket?bucket=" + bucket))
	requireShown(t, b, "#usage", "1.4 MiB", "None")
	if got := b.Texts("#policy, #lock, #lifecycle"); !slices.Equal(got, []string{"None", "None", "None"}) {
		t.Errorf("a new bucket's policy, lock and lifecycle are %q", got)
	}
	submitField(b, "#quota", "1,5 MiB")
	requireShown(t, b, "#problem", "comma")
	if fieldValue(b, "[name=quota]") != "1,5 MiB" {
		t.Error("a refused quota was not kept")
	}
	submitField(b, "#quota", " 1.5 mib ")
	requireShown(t, b, "#usage", "91% used")
	b.Follow("#enable")
	_, err := c.s3(c.root()).PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: new(bucket), Policy: new(`{"Version": "2012-10-17",
		"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObjectTagging", "Resource": "arn:aws:s3:::` + bucket + `/*"}]}`)},
		func(o *s3.Options) { o.BaseEndpoint = &c.Nodes[0].S3 }) // other nodes learn of a policy a moment later
	must.Succeed(t, err)
	stored, err := c.admin(t).Bucket(t.Context(), bucket)
	must.Succeed(t, err)
	if stored.Status.QuotaBytes != 1536<<10 || stored.Status.Versioning != "enabled" {
		t.Fatalf("the stored settings are %+v", stored.Status)
	}
	b.Open(c.page("bucket?bucket=" + bucket))
	requireShown(t, b, "#policy", "Set")
	b.Screenshot("bucket-settings")
	b.Open(c.page("buckets"))
	b.Screenshot("buckets")
	checkFitsAPhone(t, b)
	submitField(b, "#filter", "NING-DA")
	requireShown(t, b, "#buckets tbody", bucket, "1.4 MiB", "1.5 MiB", "On", "root")
	if b.Count("#buckets tbody tr") != 1 {
		t.Errorf("the filter left %s", b.Text("#buckets tbody"))
	}

	b.Follow(".settings")
	b.Follow("#suspend")
	requireShown(t, b, "#versioning h2", "Suspended")
	submitField(b, "#quota", "none")
	requireShown(t, b, "#usage", "None")
	b.Follow("#delete button")
	requireShown(t, b, "#problem", "not empty")
	b.Open(c.page("objects?versions=1&bucket=" + bucket))
	b.Follow(".delete")
	b.Follow("#settings")
	b.Follow("#delete button")
	requireShown(t, b, "#notice", "Deleted the bucket")
	if slices.Contains(b.Texts("#buckets .key"), bucket) {
		t.Error("the deleted bucket is still listed")
	}
	for _, page := range []string{"bucket", "objects"} {
		if status := b.Open(c.page(page + "?bucket=" + bucket)); status != http.StatusNotFound {
			t.Errorf("the page %s of a deleted bucket has status %d", page, status)
		}
	}
}

func TestBucketPagesOfferOnlyWhatAUserMayDo(t *testing.T) {
	const bucket = "team-reports"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	c.setVersioning(t, bucket, types.BucketVersioningStatusEnabled)
	for _, key := range []string{"summary.txt", "summary.txt", "ana/draft.txt", "ana/final.txt"} {
		c.put(t, bucket, key, []byte("text"))
	}
	must.Succeed(t, c.admin(t).PutPolicy(t.Context(), "ana-folder", fmt.Appendf(nil, `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::%[1]s", "Condition": {"StringLike": {"s3:prefix": "ana/*"}}},
		{"Effect": "Allow", "Action": ["s3:GetObject", "s3:DeleteObject"], "Resource": "arn:aws:s3:::%[1]s/ana/draft*"}]}`, bucket)))
	reader := c.addUser(t, "report-reader", "read-only")
	monitor := c.addUser(t, "report-monitor", "monitor")
	ana := c.addUser(t, "report-ana", "ana-folder")

	const changes = "main form[method=post], main input[type=checkbox], #upload, #new-folder"
	pages := map[string]string{"buckets": "buckets", "settings": "bucket?bucket=" + bucket, "objects": "objects?bucket=" + bucket,
		"versions": "objects?versions=1&bucket=" + bucket, "object": "object?key=summary.txt&bucket=" + bucket}
	b := c.signIn(t, c.root())
	for name, page := range pages {
		b.Open(c.page(page))
		if b.Count(changes) == 0 {
			t.Errorf("root is offered no change on the %s page", name)
		}
	}
	b.SignIn(c.Nodes[0].Admin, reader.AccessKey, reader.Secret)
	for name, page := range pages {
		if status := b.Open(c.page(page)); status != http.StatusOK || b.Count(changes) != 0 {
			t.Errorf("the %s page of a read-only user has status %d and the controls %q", name, status, b.Texts(changes))
		}
		b.Screenshot("read-only-" + name)
	}
	b.Open(c.page(pages["object"]))
	if n := b.Count("#versions .download"); n != 2 {
		t.Errorf("a read-only user can download %d versions, want 2", n)
	}
	b.Open(c.page(pages["settings"]))
	requireShown(t, b, "#policy", "Unknown")
	requireShown(t, b, "#lock", "None")
	b.Open(c.page("buckets"))
	requireShown(t, b, "#buckets", bucket)

	b.SignIn(c.Nodes[0].Admin, monitor.AccessKey, monitor.Secret)
	b.Open(c.page("buckets?filter=" + bucket))
	b.Follow("#buckets .key a")
	requireShown(t, b, "#usage", "16 B")

	b.SignIn(c.Nodes[0].Admin, ana.AccessKey, ana.Secret)
	b.Open(c.page("buckets"))
	b.Screenshot("buckets-by-name")
	if status := submitField(b, "#open", bucket); status != http.StatusForbidden {
		t.Errorf("a folder that the user may not list has status %d", status)
	}
	b.Screenshot("objects-denied")
	submitField(b, "#go", "ana/")
	if b.Count(".object") != 2 || b.Count(".delete") != 1 || b.Count(".download") != 1 {
		t.Errorf("want two objects, and actions for one: %s", b.Text("#objects"))
	}
	requireShown(t, b, "#selection", "may be permanent")
}
