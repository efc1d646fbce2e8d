package console

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/admin"
	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
)

// post is a request that a page can send. Body is a form, except for uploads.
type post struct{ URL, Body string }

// collectForms follows every link of the console, and returns what each button of each POST form would send. It fills in
// the fields that values names.
const collectForms = `async (values) => {
	const pages = new Set([location.href]), posts = new Map();
	for (const address of pages) {
		const page = new DOMParser().parseFromString(await (await fetch(address)).text(), "text/html");
		for (const link of page.querySelectorAll("a[href^='/console/']:not(.download)")) pages.add(new URL(link.getAttribute("href"), address).href);
		for (const form of page.querySelectorAll("form[method=post]")) {
			for (const field of form.elements) {
				if (field.type === "checkbox" && field.name === "target") field.checked = true;
				else if (field.type === "select-one") field.selectedIndex = field.length - 1;
				else if (field.name in values && !["hidden", "checkbox"].includes(field.type)) field.value = values[field.name];
			}
			for (const button of [...form.elements].filter((field) => field.type === "submit")) {
				const body = new URLSearchParams(new FormData(form, button));
				body.delete("csrf");
				const post = {URL: form.getAttribute("action"), Body: body.toString()};
				posts.set(post.URL + " " + post.Body, post);
			}
		}
	}
	return [...posts.values()];
}`

// sendPost sends a request with the session's own CSRF token, and returns the status and the reason for a refusal.
const sendPost = `async ({URL, Body}) => {
	const token = document.querySelector("meta[name=csrf-token]").content;
	const headers = {"X-CSRF-Token": token, "Content-Type": "application/x-www-form-urlencoded"};
	const response = await fetch(URL, {method: "POST", headers, body: URL.includes("/upload/") ? Body : Body + "&csrf=" + token});
	const page = new DOMParser().parseFromString(await response.text(), "text/html");
	return response.status + " " + (page.querySelector("main") ?? page.body).textContent.replace(/\s+/g, " ").slice(0, 400);
}`

// TestAReadOnlyUserCanChangeNothing sends every request that root's pages offer from a read-only user's session.
func TestAReadOnlyUserCanChangeNothing(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	uploadID := c.addOneOfEverything(t)
	reader := c.addUser(t, "reader", "read-only", "monitor")
	b := c.signIn(t, c.root())
	posts := browser.Eval[[]post](b, collectForms, map[string]string{"name": "new-name", "bucket": "other", "quota": "1 GiB", "user": "reader",
		"rule": "new-rule", "abort-days": "3", "confirm": "delete"})
	const object = "?bucket=data&name=new"
	posts = append(posts, post{"/console/upload/begin" + object + "&multipart=true", ""}, post{"/console/upload/object" + object, "text"},
		post{"/console/upload/part" + object + "&part=1&upload=" + uploadID, "text"},
		post{"/console/upload/complete" + object + "&upload=" + uploadID, `["etag"]`}, post{"/console/upload/abort" + object + "&upload=" + uploadID, ""})

	before, untested := c.snapshot(t), postRoutes(t)
	b.SignIn(c.Nodes[0].Admin, reader.AccessKey, reader.Secret)
	for _, p := range posts {
		path, _, _ := strings.Cut(p.URL, "?")
		delete(untested, path)
		if changesNothing(path) {
			continue
		}
		if got := browser.Eval[string](b, sendPost, p); !strings.HasPrefix(got, fmt.Sprint(http.StatusForbidden)) || strings.Contains(got, "earlier session") {
			t.Errorf("POST %s with %q: %s", p.URL, p.Body, got)
		}
	}
	if len(untested) > 0 {
		t.Errorf("no page led to these routes: %v", untested)
	}
	if after := c.snapshot(t); after != before {
		t.Errorf("the cluster changed from\n%s\nto\n%s", before, after)
	}
	for _, p := range browser.Eval[[]post](b, collectForms, map[string]string{}) {
		if path, _, _ := strings.Cut(p.URL, "?"); !changesNothing(path) {
			t.Errorf("the read-only user is offered POST %s", p.URL)
		}
	}
}

func changesNothing(path string) bool { return path == "/console/share" || path == "/console/sign-out" }

// postRoutes returns the paths of the sections' POST routes, from their source code.
func postRoutes(t *testing.T) map[string]bool {
	t.Helper()
	source, routes := os.DirFS("../../console/internal"), map[string]bool{}
	files, err := fs.Glob(source, "*/*.go")
	must.Succeed(t, err)
	for _, file := range files {
		code, err := fs.ReadFile(source, file)
		must.Succeed(t, err)
		for _, match := range regexp.MustCompile(`Pattern: "POST (\S+)"`).FindAllSubmatch(code, -1) {
			routes[string(match[1])] = true
		}
	}
	if len(routes) == 0 {
		t.Fatal("the console's source code has no POST route")
	}
	return routes
}

// addOneOfEverything gives every kind of form something to act on. It returns the ID of an unfinished upload of data/new.
func (c *cluster) addOneOfEverything(t *testing.T) string {
	t.Helper()
	ctx := t.Context()
	client := c.s3(c.root())
	api := c.admin(t)
	bucket := aws.String("data")
	c.addBucket(t, "data")
	c.addBucket(t, "empty")
	_, err := client.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: "Enabled"}})
	must.Succeed(t, err)
	for _, key := range []string{"kept", "kept", "deleted", "folder/file"} {
		c.put(t, "data", key, []byte(key))
	}
	_, err = client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: aws.String("deleted")})
	must.Succeed(t, err)
	c.putPolicy(t, "data", statement("Deny", "s3:PutObjectTagging", "data/*"))
	c.putRules(t, "data", abortRule())
	must.Succeed(t, api.PutPolicy(ctx, "unused", []byte(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}]}`)))
	for _, group := range []string{"team", "vacant"} {
		_, err = api.CreateGroup(ctx, group, admin.AccessChange{Attach: []string{"read-only"}})
		must.Succeed(t, err)
	}
	c.addUser(t, "alice", "read-write")
	_, err = api.UpdateUser(ctx, "alice", admin.AccessChange{Join: []string{"team"}, Grant: []admin.Grant{{Bucket: "data"}}})
	must.Succeed(t, err)
	upload, err := client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: aws.String("new")})
	must.Succeed(t, err)
	return *upload.UploadId
}

// snapshot returns all identities, buckets, versions and uploads as text.
func (c *cluster) snapshot(t *testing.T) string {
	t.Helper()
	identities, err := c.admin(t).Identities(t.Context())
	must.Succeed(t, err)
	buckets, err := c.admin(t).Buckets(t.Context())
	must.Succeed(t, err)
	versions, err := c.s3(c.root()).ListObjectVersions(t.Context(), &s3.ListObjectVersionsInput{Bucket: aws.String("data")})
	must.Succeed(t, err)
	uploads, err := c.s3(c.root()).ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: aws.String("data")})
	must.Succeed(t, err)
	text, err := json.Marshal([]any{identities, buckets, versions.Versions, versions.DeleteMarkers, uploads.Uploads})
	must.Succeed(t, err)
	return string(text)
}
