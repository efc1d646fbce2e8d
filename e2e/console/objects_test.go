package console

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/admin"
	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// storedKeys returns the keys of a bucket's current objects, sorted.
func (c *cluster) storedKeys(t *testing.T, bucket string) []string {
	t.Helper()
	result, err := c.s3(c.root()).ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket, EncodingType: types.EncodingTypeUrl})
	must.Succeed(t, err)
	var keys []string
	for _, object := range result.Contents {
		key, err := url.QueryUnescape(*object.Key)
		must.Succeed(t, err)
		keys = append(keys, key)
	}
	return keys
}

func (c *cluster) requireContent(t *testing.T, bucket, key, want string) {
	t.Helper()
	if got, _ := c.get(t, bucket, key); string(got) != want {
		t.Fatalf("%q contains %q, want %q", key, got, want)
	}
}

// crawlScript follows the folder links from the open page. It returns each object's link, and what the linked page shows.
const crawlScript = `async () => {
	const load = async (url) => new DOMParser().parseFromString(await (await fetch(url)).text(), "text/html");
	const found = [];
	for (const folders = [location.href]; folders.length > 0; ) {
		const folder = folders.pop(), listing = await load(folder);
		folders.push(...[...listing.querySelectorAll(".folder .key a")].map((a) => a.href));
		for (const [row, a] of [...listing.querySelectorAll(".object .key a")].entries()) {
			const page = await load(a.href);
			found.push({ Folder: folder, Row: row, Key: new URL(a.href).searchParams.get("key"), Shown: page.getElementById("key")?.textContent,
				Details: page.getElementById("details")?.textContent, Text: page.body.textContent,
				Injected: [listing, page].some((p) => p.querySelector("main img, main b, main script:not([src])")) });
		}
	}
	return found;
}`

func TestEveryKeyIsListedOpenedAndDeletedExactly(t *testing.T) {
	const bucket = "unusual-keys"
	// Many keys have a neighbor that a browser, a path cleaner or a second decoding would turn them into.
	keys := []string{`<img src=x onerror=alert(1)>`, `<b>"it's"&amp;`, `<script>alert(1)</script>`, `{{.}}`, "a", ".", "..", "../a", "d/../a", "/a", "/",
		"d/a", "d//a", "d/", "d%2Fa", "%", "a+b", "a b", "a?versionId=null", "a#b", " a", "a ", " ", "null:a", "a\rb", "a\nb", "a\r\nb", "a\r/\n",
		"a\x00", "a\x01\x1b\x7f", "a\uffff", "a\ufffd", "photo\u202egpj.exe", "é", "e\u0301", strings.Repeat("é", 512), strings.Repeat("\n", 1023) + "/"}
	escaped := strings.NewReplacer("\r", `\r`, "\n", `\n`, "\x00", `\x00`, "\x01", `\x01`, "\x1b", `\x1b`, "\x7f", `\x7f`, "\u202e", `\u202e`)
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	for i, key := range keys {
		c.put(t, bucket, key, []byte("CONTENT"+strings.Repeat("!", i))) // the size identifies the object
	}
	b := c.signIn(t, c.root())
	b.Open(c.page("objects?bucket=" + bucket))
	b.Screenshot("objects-unusual-keys")
	found := browser.Eval[[]struct {
		Folder, Key, Shown, Details, Text string
		Row                               int
		Injected                          bool
	}](b, crawlScript)
	if len(found) != len(keys) {
		t.Fatalf("browsing found %d objects, want %d", len(found), len(keys))
	}
	b.Open(c.page("object?bucket=" + bucket + "&key=" + url.QueryEscape(keys[len(keys)-2])))
	b.Screenshot("object-long-key")

	for _, body := range []string{"target=:", "target=null:", "target=", "target=:a&target=:"} {
		status := browser.Eval[int](b, `async (url, body) => (await fetch(url, { method: "POST",
			body: new URLSearchParams(body + "&csrf=" + document.querySelector("[name=csrf]").value) })).status`, c.page("objects/delete?bucket="+bucket), body)
		if status != http.StatusBadRequest {
			t.Errorf("deleting %s got status %d", body, status)
		}
	}

	left := slices.Sorted(slices.Values(keys))
	at := ""
	for _, o := range slices.Backward(found) { // backwards, so that the rows keep their numbers
		size := fmt.Sprintf("Size%d bytes", len("CONTENT")+slices.Index(keys, o.Key))
		if o.Shown != escaped.Replace(o.Key) || !strings.Contains(o.Details, size) || o.Injected || strings.Contains(o.Text, "CONTENT") {
			t.Errorf("the page of %q (markup injected: %t) shows: %s", o.Key, o.Injected, o.Text)
		}
		if o.Folder != at {
			at = o.Folder
			b.Open(at)
		}
		b.Follow(fmt.Sprintf("tr:nth-child(%d of .object) .delete", o.Row+1))
		left = slices.DeleteFunc(left, func(key string) bool { return key == o.Key })
		if stored := c.storedKeys(t, bucket); !slices.Equal(stored, left) {
			t.Fatalf("after deleting %q the bucket has\n%q, want\n%q", o.Key, stored, left)
		}
	}
	requireShown(t, b, "#notice", "Permanently deleted 1 object.")
}

func TestVersionsAreShownRestoredAndDeleted(t *testing.T) {
	const bucket, key = "contracts", "2026/terms +%2F?.txt"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	c.setVersioning(t, bucket, types.BucketVersioningStatusEnabled)
	c.put(t, bucket, key, []byte("first"))
	c.put(t, bucket, key, []byte("second"))
	c.put(t, bucket, key+".bak", []byte("another key"))
	b := c.signIn(t, c.root())
	requireStates := func(selector string, want ...string) {
		t.Helper()
		if got := b.Texts(selector + " .badge"); !slices.Equal(got, want) {
			t.Fatalf("the versions are %q, want %q", got, want)
		}
	}

	b.Open(c.page("objects?bucket=" + bucket))
	b.Follow(".folder a")
	b.DismissNextDialog()
	b.Click(".delete")
	c.requireContent(t, bucket, key, "second")
	b.Follow(".delete")
	requireShown(t, b, "#notice", "can be restored")
	b.Follow("#versions")
	requireStates("#objects", "Deleted", "Old version", "Old version", "Current")
	b.Screenshot("objects-versions")

	b.Follow(".object .key a")
	requireShown(t, b, "#missing", "deleted")
	requireStates("#versions", "Deleted", "Old version", "Old version")
	b.Screenshot("object-deleted")
	b.Follow("#versions tr:nth-child(1) .restore")
	c.requireContent(t, bucket, key, "second")
	b.Follow("#versions tr:nth-child(2) .restore")
	c.requireContent(t, bucket, key, "first")
	requireStates("#versions", "Current", "Old version", "Old version")
	b.Follow("#versions tr:nth-child(2) .key a")
	requireShown(t, b, "#details", "6 bytes")
	b.Screenshot("object-version")
	b.Follow("#versions tr:nth-child(1) .delete")
	requireShown(t, b, "#notice", "Permanently deleted 1 version.")
	c.requireContent(t, bucket, key, "second")

	// The page promises a delete that can be undone, but the bucket changes before the click.
	c.setVersioning(t, bucket, types.BucketVersioningStatusSuspended)
	c.put(t, bucket, key, []byte("third"))
	b.Follow("#actions .delete")
	requireShown(t, b, "#problem", "no longer on")
	c.requireContent(t, bucket, key, "third")

	// A new write takes over the ID of the marker that the page offers to remove.
	b.Open(c.page("object?bucket=" + bucket + "&key=" + url.QueryEscape(key)))
	b.Follow("#actions .delete")
	requireShown(t, b, "#notice", "Only versions that were written while versioning was on remain")
	c.put(t, bucket, key, []byte("fourth"))
	b.Follow("#versions tr:nth-child(1) .restore")
	requireShown(t, b, "#problem", "nothing was changed")
	c.requireContent(t, bucket, key, "fourth")
}

func TestADeletedObjectIsRestoredFromTheListing(t *testing.T) {
	c, bucket := sharedCluster(t), "restore-listed"
	c.addBucket(t, bucket)
	c.put(t, bucket, "d/report", []byte("text"))
	b := c.signIn(t, c.root())
	requireButtons := func(want ...string) {
		t.Helper()
		if got := b.Texts("#objects button"); !slices.Equal(got, want) {
			t.Fatalf("the buttons are %q, want %q", got, want)
		}
	}
	page := c.page("objects?prefix=d/&bucket=" + bucket)
	b.Open(page)
	requireButtons("Delete permanently", "Delete selected permanently")
	b.Screenshot("objects-unversioned")
	c.setVersioning(t, bucket, types.BucketVersioningStatusEnabled)
	b.Open(page)
	requireButtons("Delete", "Delete selected")
	b.Follow(".delete")
	b.Follow("#versions")
	requireButtons("Restore", "Restore", "Delete permanently", "Delete selected permanently")
	b.Follow(".restore")
	requireShown(t, b, "#objects", "Current")
	c.requireContent(t, bucket, "d/report", "text")

	// This user may not remove the marker, but may copy the version before it.
	key := c.addUser(t, "restorer", "read-write")
	b.SignIn(c.Nodes[0].Admin, key.AccessKey, key.Secret)
	b.Open(page)
	b.Follow(".delete")
	b.Follow("#versions")
	requireButtons("Restore")
	b.Follow(".restore")
	c.requireContent(t, bucket, "d/report", "text")
}

func TestASearchAcceptsPastedText(t *testing.T) {
	testcluster.Soak(t)
	c, bucket := sharedCluster(t), "search"
	c.addBucket(t, bucket)
	for _, key := range []string{"runs/log.txt", "runs/model.pt", "runs/ draft", "runs/runs/model.bin", "other/file", "top"} {
		c.put(t, bucket, key, nil)
	}
	b := c.signIn(t, c.root())
	for text, want := range map[string]string{
		"log": "log.txt", "log.txt ": "log.txt", " log": "log.txt", " dr": "␣draft",
		"runs/log.txt": "log.txt", "search/runs/log.txt ": "log.txt", " s3://search/runs/log.txt ": "log.txt", "other/file": "file",
		"runs/model": "model.bin", "runs/absent": "", "top": "",
	} {
		b.Open(c.page("objects?prefix=runs/&bucket=" + bucket))
		submitField(b, "#go", text)
		if got := b.Text(".object .key"); got != want || (want == "" && b.Count(".crumbs a") != 2) {
			t.Errorf("%q finds %q in %q, want %q", text, got, b.Texts(".crumbs a"), want)
		}
	}
}

func TestVersionsAndFoldersArePaged(t *testing.T) {
	testcluster.Soak(t)
	const bucket = "many-versions"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	c.setVersioning(t, bucket, types.BucketVersioningStatusEnabled)
	c.putEmpty(t, bucket, 205, func(i int) string { return []string{"log", "log.1"}[i/200] })
	c.putEmpty(t, bucket, 101, func(i int) string { return fmt.Sprintf("runs/%d +\x01/log", i) })
	b := c.signIn(t, c.root())
	for _, test := range []struct {
		page, selector, parameter string
		sizes                     []int
	}{
		{"object?key=log", ".download", "version", []int{100, 100}},
		{"objects?versions=1", ".download", "version", []int{100, 100, 5}},
		{"objects?prefix=runs/", ".key a", "prefix", []int{100, 1}},
		{"objects?prefix=runs/&versions=1", ".key a", "prefix", []int{100, 1}},
	} {
		b.Open(c.page(test.page + "&bucket=" + bucket))
		pages := walkPages(b, test.selector, test.parameter)
		var sizes []int
		for _, rows := range pages {
			sizes = append(sizes, len(rows))
		}
		all := slices.Concat(pages...)
		if !slices.Equal(sizes, test.sizes) || len(slices.Compact(slices.Sorted(slices.Values(all)))) != len(all) {
			t.Errorf("%s has pages of %v rows, want %v and no repeats", test.page, sizes, test.sizes)
		}
	}

	// A later page does not show the newest version, which a restore must know.
	b.Open(c.page("objects?versions=1&bucket=" + bucket))
	b.Follow("[rel=next]")
	b.Follow(".restore")
	requireShown(t, b, "#notice", "Restored")
	requireShown(t, b, ".pager", "Page 2")
}

func TestDeletingASelectionReportsLockedVersions(t *testing.T) {
	const bucket = "audit-records"
	c := sharedCluster(t)
	client := c.s3(c.root())
	_, err := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new(bucket), ObjectLockEnabledForBucket: new(true)})
	must.Succeed(t, err)
	_, err = client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: new(bucket), Key: new("ledger.csv"), Body: strings.NewReader(strings.Repeat("1,2\n", 9000)),
		ContentType: new("text/csv"), Metadata: map[string]string{"author": "<b>Zoë</b>"}, Tagging: new("team=finance"), ChecksumAlgorithm: types.ChecksumAlgorithmCrc32,
		ObjectLockMode: types.ObjectLockModeGovernance, ObjectLockRetainUntilDate: new(time.Date(2099, 1, 2, 3, 4, 5, 0, time.UTC)),
		ObjectLockLegalHoldStatus: types.ObjectLockLegalHoldStatusOn})
	must.Succeed(t, err)
	for _, key := range []string{"draft\r\n.csv", "notes.txt", "2025/q4.csv"} {
		c.put(t, bucket, key, []byte("text"))
	}
	b := c.signIn(t, c.root())
	b.Open(c.page("object?key=ledger.csv&bucket=" + bucket))
	requireShown(t, b, "#details", "36,000 bytes", "text/csv", "governance mode until 2099-01-02 03:04:05 UTC", "On: this version cannot be deleted")
	requireShown(t, b, "#metadata", "author", "<b>Zoë</b>", "team", "finance")
	b.Screenshot("object")

	b.Open(c.page("objects?bucket=" + bucket))
	b.Screenshot("objects")
	submitField(b, "#new-folder", " 2026/q1/ ")
	if crumbs := b.Texts(".crumbs a"); !slices.Equal(crumbs, []string{bucket, "2026", "q1"}) {
		t.Errorf("the new folder's breadcrumbs are %q", crumbs)
	}
	b.Screenshot("objects-new-folder")
	b.Follow(".crumbs a")
	b.Follow("#versions")
	b.Click("#select-all")
	requireShown(t, b, "#selection", "(3)", "permanent")
	b.Follow("#selection button")
	requireShown(t, b, "#problem", "1 of 3 deletes failed")
	requireShown(t, b, "#deleted", "Permanently deleted 2 versions")
	requireShown(t, b, "#failures", "ledger.csv", "object lock")
	b.Screenshot("delete-failed")
	if keys := c.storedKeys(t, bucket); !slices.Equal(keys, []string{"2025/q4.csv", "ledger.csv"}) {
		t.Errorf("the bucket has %q", keys)
	}
	b.Follow("#back")
	requireShown(t, b, "#objects", "ledger.csv", "Current")
}

// Without versioning, every write has the version ID "null".
func TestDeletingTheNullVersionSparesANewerWrite(t *testing.T) {
	c, bucket := sharedCluster(t), "null-version"
	c.addBucket(t, bucket)
	c.setVersioning(t, bucket, types.BucketVersioningStatusSuspended)
	must.Succeed(t, c.admin(t).PutPolicy(t.Context(), "prune-versions",
		[]byte(`{"Statement": {"Effect": "Allow", "Action": ["s3:ListBucketVersions", "s3:DeleteObjectVersion"], "Resource": "*"}}`)))
	b := browser.Start(t)
	for _, key := range []admin.Key{c.root(), c.addUser(t, "pruner", "prune-versions")} { // the second may not send If-Match
		b.SignIn(c.Nodes[0].Admin, key.AccessKey, key.Secret)
		c.put(t, bucket, "key", []byte("old"))
		b.Open(c.page("object?key=key&bucket=" + bucket))
		c.put(t, bucket, "key", []byte("new"))
		if status := b.Follow("#versions .delete"); status != http.StatusConflict {
			t.Errorf("the outdated page's delete got status %d: %s", status, b.Text("main"))
		}
		c.requireContent(t, bucket, "key", "new")

		b.Open(c.page("object?key=key&bucket=" + bucket))
		b.Follow("#versions .delete")
		if keys := c.storedKeys(t, bucket); len(keys) > 0 {
			t.Errorf("after a delete from the current page, the bucket has %q", keys)
		}
	}
}
