package console

import (
	"bytes"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

const twoParts = 16<<20 + 1000 // bytes

// writeFiles writes files into a new folder, and returns the folder and their paths.
func writeFiles(t *testing.T, files map[string][]byte) (folder string, paths []string) {
	t.Helper()
	folder = filepath.Join(t.TempDir(), "photos")
	for name, content := range files {
		path := filepath.Join(folder, name)
		must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.Succeed(t, os.WriteFile(path, content, 0o600))
		paths = append(paths, path)
	}
	return folder, paths
}

func (c *cluster) requireStored(t *testing.T, bucket, prefix string, files map[string][]byte) {
	t.Helper()
	for name, want := range files {
		got, contentType := c.get(t, bucket, prefix+name)
		if !bytes.Equal(got, want) {
			t.Fatalf("%q has %d bytes that differ from the file's %d", prefix+name, len(got), len(want))
		}
		if strings.HasSuffix(name, ".txt") && contentType != "text/plain" {
			t.Errorf("%q has the type %q", name, contentType)
		}
	}
}

func (c *cluster) requireUploads(t *testing.T, bucket string, want int) {
	t.Helper()
	list, err := c.s3(c.root()).ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: &bucket})
	must.Succeed(t, err)
	if len(list.Uploads) != want {
		t.Fatalf("the bucket has %d unfinished uploads, want %d", len(list.Uploads), want)
	}
}

func TestUploadAndDownload(t *testing.T) {
	c := sharedCluster(t)
	bucket := "transfer"
	prefix := "in/\r\n../"
	// The default retention makes sure that uploads also satisfy a bucket with object lock.
	_, err := c.s3(c.root()).CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket, ObjectLockEnabledForBucket: aws.Bool(true)})
	must.Succeed(t, err)
	_, err = c.s3(c.root()).PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{Bucket: &bucket,
		ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: "Enabled",
			Rule: &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: "GOVERNANCE", Days: aws.Int32(1)}}}})
	must.Succeed(t, err)
	b := c.signIn(t, c.addUser(t, "transfer-writer", "read-write"))
	page := c.page("objects?" + url.Values{"bucket": {bucket}, "prefix": {prefix}}.Encode())

	const odd = "<img src=x onerror=alert(1)> käse + 100%.txt"
	files := map[string][]byte{"empty": {}, odd: []byte("hello"), "large.txt": testrand.Bytes(twoParts, "first")}
	_, paths := writeFiles(t, files)
	b.Open(page)
	b.ChooseFiles("#upload-files", paths...)
	b.Await("#upload-status", "3 files uploaded")
	c.requireStored(t, bucket, prefix, files)
	for name := range files {
		b.Await("#objects", name)
	}
	if name, content := b.Download(`#objects a.download[href*="large.txt"]`); name != "large.txt" || !bytes.Equal(content, files["large.txt"]) {
		t.Errorf("the download is %q with %d bytes", name, len(content))
	}

	newer := map[string][]byte{odd: []byte("newer"), "large.txt": testrand.Bytes(twoParts, "second")}
	_, paths = writeFiles(t, newer)
	b.Open(page)
	b.ChooseFiles("#upload-files", paths...)
	b.Await("#upload-status", "0 files uploaded, 2 not uploaded")
	b.Await("#upload-list", odd)
	b.Screenshot("upload-exists")
	browser.Eval[bool](b, `() => document.querySelector("#upload-list button").dispatchEvent(new MouseEvent("click", {detail: 2}))`)
	if status := b.Text("#upload-status"); status != "0 files uploaded, 2 not uploaded" {
		t.Errorf("the second click of a double click replaced an object: %s", status)
	}
	c.requireStored(t, bucket, prefix, files)
	b.Click("#upload-replace-all")
	b.Await("#upload-status", "2 files uploaded")
	c.requireStored(t, bucket, prefix, newer)

	nested := map[string][]byte{"a.txt": []byte("a"), "2026/b.txt": []byte("b")}
	folder, _ := writeFiles(t, nested)
	b.ChooseFiles("#upload-folder", folder)
	b.Await("#upload-status", "4 files uploaded")
	c.requireStored(t, bucket, prefix+"photos/", nested)
}

// interceptUploads calls the page's function window.intercept before each request of an upload. The result replaces the URL.
const interceptUploads = `() => {
	const open = XMLHttpRequest.prototype.open;
	XMLHttpRequest.prototype.open = function (method, url) { open.call(this, method, window.intercept(url) ?? url); };
	return true;
}`

func TestInterruptedUploads(t *testing.T) {
	c, bucket := sharedCluster(t), "interrupted"
	c.addBucket(t, bucket)
	b := c.signIn(t, c.root())
	upload := func(name string, size int, intercept string) map[string][]byte {
		files := map[string][]byte{name: testrand.Bytes(size, name)}
		_, paths := writeFiles(t, files)
		b.Open(c.page("objects?bucket=" + bucket))
		browser.Eval[bool](b, interceptUploads)
		browser.Eval[bool](b, `() => { let seen = 0; window.intercept = (url) => { `+intercept+` }; return true; }`)
		b.ChooseFiles("#upload-files", paths...)
		return files
	}

	// The second part fails once, and Retry continues the upload.
	files := upload("resumed", twoParts, `if (url.searchParams.get("part") === "2" && !seen++) return "/console/absent";`)
	b.Await("#upload-status", "1 not uploaded")
	b.Click("#upload-list button")
	b.Await("#upload-status", "1 file uploaded")
	c.requireStored(t, bucket, "", files)

	upload("discarded", twoParts, `if (url.searchParams.get("part") === "2") return "/console/absent";`)
	b.Await("#upload-list", "take up space")
	c.requireUploads(t, bucket, 1)
	b.Screenshot("upload-interrupted")
	b.Click("#upload-list .discard")
	b.Await("#upload-list", "Discarded.")
	c.requireUploads(t, bucket, 0)

	upload("canceled", twoParts, `if (url.searchParams.get("part") === "2") queueMicrotask(() => document.getElementById("upload-cancel").click());`)
	b.Await("#upload:has(#upload-cancel[hidden]) #upload-status", "0 files uploaded")
	b.Until("the canceled upload is aborted", func() bool {
		list, err := c.s3(c.root()).ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: &bucket})
		return err == nil && len(list.Uploads) == 0
	})
}

func TestAnUploadOverTheQuotaLeavesRoomForOthers(t *testing.T) {
	testcluster.Soak(t)
	c, bucket := sharedCluster(t), "upload-quota"
	c.addBucket(t, bucket)
	must.Succeed(t, c.admin(t).SetQuota(t.Context(), bucket, 18<<20))
	b := c.signIn(t, c.addUser(t, "quota-writer", "read-write"))
	b.Open(c.page("objects?bucket=" + bucket))
	_, paths := writeFiles(t, map[string][]byte{"too-large": make([]byte, 19<<20)}) // its first part fits
	b.ChooseFiles("#upload-files", paths...)
	b.Await("#upload-list", "quota")
	b.Screenshot("upload-quota")
	c.requireUploads(t, bucket, 0)
	requireShown(t, b, "#upload-list", "parts of this file have been removed")

	files := map[string][]byte{"fits": testrand.Bytes(3<<20, "fits")}
	_, paths = writeFiles(t, files)
	b.ChooseFiles("#upload-files", paths...)
	b.Await("#upload-status", "1 file uploaded, 1 not uploaded")
	c.requireStored(t, bucket, "", files)

	must.Succeed(t, c.admin(t).SetQuota(t.Context(), bucket, 0))
	b.Click("#upload-list button")
	b.Await("#upload-status", "2 files uploaded")
}

func TestObjectContentsNeverRender(t *testing.T) {
	c, bucket := sharedCluster(t), "hostile-contents"
	c.addBucket(t, bucket)
	content := []byte("<script>alert(document.domain)</script>")
	_, err := c.s3(c.root()).PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String("page.html"), Body: bytes.NewReader(content),
		ContentType: aws.String("text/html"), ContentDisposition: aws.String("inline"), ContentEncoding: aws.String("gzip"), CacheControl: aws.String("public")})
	must.Succeed(t, err)
	b := c.signIn(t, c.root())
	b.Open(c.page("objects?bucket=" + bucket))
	if name, got := b.Download("#objects a.download"); name != "page.html" || !bytes.Equal(got, content) {
		t.Errorf("the download is %q: %q", name, got)
	}
	got := browser.Eval[string](b, `async () => {
		const response = await fetch(document.querySelector("#objects a.download").href, {headers: {Range: "bytes=1-6"}});
		const headers = ["Content-Type", "Content-Disposition", "Content-Security-Policy", "Cache-Control", "Content-Range"];
		return [response.status, await response.text(), response.headers.has("ETag"), ...headers.map((h) => response.headers.get(h))].join("|");
	}`)
	if want := "206|script|true|application/octet-stream|attachment; filename*=UTF-8''page.html|default-src 'none'; sandbox|no-store|bytes 1-6/39"; got != want {
		t.Errorf("a resumed download gets\n%s, want\n%s", got, want)
	}
	for page, want := range map[string]int{"download?bucket=" + bucket + "&key=absent": http.StatusNotFound, "download?bucket=" + bucket: http.StatusBadRequest} {
		if status := b.Open(c.page(page)); status != want || b.Text("#problem") == "" {
			t.Errorf("%s: status %d: %s", page, status, b.Text("body"))
		}
	}
}

func TestShare(t *testing.T) {
	c := sharedCluster(t)
	bucket := "shared"
	key := "reports/<b>Q3 + käse.html"
	c.addBucket(t, bucket)
	c.put(t, bucket, key, []byte("the report"))
	user := c.addUser(t, "share-reader", "read-only")
	b := c.signIn(t, user)
	b.Open(c.page("objects?prefix=reports/&bucket=" + bucket))
	b.Follow("#objects a.share")
	b.Screenshot("share")

	b.Fill("[name=lifetime]", "8 days")
	if status := b.Follow("main form button"); status != http.StatusBadRequest || b.Count("#link") > 0 {
		t.Errorf("8 days: status %d: %s", status, b.Text("main"))
	}
	b.Fill("[name=lifetime]", "2 Hours")
	b.Fill("[name=endpoint]", c.Nodes[1].S3)
	b.Follow("main form button")
	link := b.Text("#link")
	if !strings.HasPrefix(link, c.Nodes[1].S3) || !strings.Contains(link, "X-Amz-Expires=7200") || strings.Contains(link, user.Secret) {
		t.Fatalf("the link is %s", link)
	}
	get := func() string {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, link, http.NoBody)
		must.Succeed(t, err)
		response, err := http.DefaultClient.Do(r)
		must.Succeed(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		must.Succeed(t, err)
		return response.Header.Get("Content-Disposition") + " " + string(body)
	}
	b.Follow("#sign-out")
	if got := get(); !strings.HasPrefix(got, "attachment") || !strings.HasSuffix(got, " the report") {
		t.Errorf("the link returns %q", got)
	}
	must.Succeed(t, c.admin(t).SetKeyDisabled(t.Context(), user.AccessKey, true))
	b.Until("the link ends with its key", func() bool { return strings.Contains(get(), "InvalidAccessKeyId") })
}
