package migrate

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/internal/test/stores"
	"objstore/internal/test/testclient"
)

var guardedObjects = []string{"data/a.csv", "data/secret/k", "data/home/ann/k", "data/home/Ann/k", "web-logs/k"}

// createGuardedData stores two locked versions of each object, and makes one bucket partly public.
func (r *rig) createGuardedData() {
	for _, bucket := range []string{"data", "web-logs"} {
		r.Check(r.old.MakeBucket(r.Context(), bucket, minio.MakeBucketOptions{ObjectLocking: true}))
	}
	for _, path := range slices.Repeat(guardedObjects, 2) {
		bucket, key, _ := strings.Cut(path, "/")
		class, _, _ := strings.Cut(key, "/")
		body := strings.NewReader(rand.Text())
		_, err := r.old.PutObject(r.Context(), bucket, key, body, body.Size(), minio.PutObjectOptions{
			UserTags: map[string]string{"class": class}, SendContentMd5: true,
			Mode: minio.Compliance, RetainUntilDate: time.Now().Add(24 * time.Hour)})
		r.Check(err)
	}
	document := string(minioPolicy("Allow * data/*", "Allow GetObject data/*", "Allow ListBucket data", "Deny GetObject data/secret/*"))
	document = strings.Replace(document, `{"Effect"`, `{"Principal":{"AWS":["arn:aws:iam:::user/nobody"]},"Effect"`, 1)
	document = strings.ReplaceAll(document, `{"Effect"`, `{"Principal":"*","Effect"`)
	r.Check(r.old.SetBucketPolicy(r.Context(), "data", document))
}

// accessProbe is one request that every key sends.
type accessProbe struct {
	method, path, tags, body string
	content                  bool // compare the bytes of the answer too
	current                  bool // path names the current version by its ID
}

// accessProbes returns the same requests for either server, with that server's version IDs. None
// changes the answer to another.
func (r *rig) accessProbes(s stores.Server) []accessProbe {
	list := []accessProbe{{method: "GET", path: ""}}
	for _, bucket := range []string{"data", "web-logs"} {
		list = append(list, accessProbe{method: "HEAD", path: bucket})
		for query := range strings.FieldsSeq("list-type=2 prefix=home/ann/ max-keys=1 versions uploads location versioning object-lock acl") {
			list = append(list, accessProbe{method: "GET", path: bucket + "?" + query})
		}
	}
	for _, path := range guardedObjects {
		bucket, key, _ := strings.Cut(path, "/")
		var version string // the oldest, after the loop
		for v := range s.ListObjects(r.Context(), bucket, minio.ListObjectsOptions{Prefix: key, WithVersions: true}) {
			r.Check(v.Err)
			if v.Key == key {
				version = path + "?versionId=" + v.VersionID
				list = append(list, accessProbe{method: "GET", path: version, content: true, current: v.IsLatest})
			}
		}
		list = append(list, accessProbe{method: "GET", path: path, content: true},
			accessProbe{method: "GET", path: path + "?tagging"},
			accessProbe{method: "GET", path: version + "&tagging"},
			accessProbe{method: "GET", path: version + "&retention"},
			accessProbe{method: "DELETE", path: version})
		if !strings.Contains(key, "secret/") && !strings.Contains(key, "ann/") {
			continue // writes are slow
		}
		tagging := "<Tagging><TagSet><Tag><Key>class</Key><Value>" + strings.Split(key, "/")[0] + "</Value></Tag></TagSet></Tagging>"
		list = append(list, accessProbe{method: "PUT", path: path + "?tagging", body: tagging},
			accessProbe{method: "PUT", path: path + ".csv", body: "x"},
			accessProbe{method: "PUT", path: path + ".csv", body: "x", tags: "class=secret"},
			accessProbe{method: "DELETE", path: path + ".csv"},
			accessProbe{method: "DELETE", path: path + ".csv?versionId=null"})
	}
	return list
}

// send returns "refused", "ok" with any content, or a description of another outcome.
func (p accessProbe) send(url, key, secret string) string {
	req, err := http.NewRequest(p.method, url+"/"+p.path, strings.NewReader(p.body))
	if err != nil {
		return err.Error()
	}
	if p.tags != "" {
		req.Header.Set("X-Amz-Tagging", p.tags)
	}
	testclient.Client{AccessKey: key, SecretKey: secret}.Sign(req, fmt.Sprintf("%x", sha256.Sum256([]byte(p.body))))
	return p.outcome(http.DefaultClient.Do(req))
}

func (p accessProbe) outcome(resp *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	switch body, err := io.ReadAll(resp.Body); {
	case resp.StatusCode == http.StatusForbidden, bytes.Contains(body, []byte("WORM protected")):
		return "refused"
	case bytes.Contains(body, []byte("<ListAllMyBucketsResult")) && !bytes.Contains(body, []byte("<Bucket>")):
		return "refused" // MinIO answers 403 in place of an empty list
	case err != nil || resp.StatusCode/100 != 2:
		return fmt.Sprint(resp.Request.URL, resp.Status, string(body), err)
	case p.content:
		return "ok " + string(body)
	}
	return "ok"
}

// compareAccess requires that MinIO and objstore give each key the same answers.
func (r *rig) compareAccess(secrets map[string]string) {
	r.Helper()
	there, here := r.accessProbes(r.old), r.accessProbes(r.new)
	if len(there) != len(here) {
		r.Fatalf("the versions differ:\n%v\n%v", there, here)
	}
	refused, total := 0, len(secrets)*len(there)
	for _, key := range slices.Sorted(maps.Keys(secrets)) {
		for i, p := range there {
			var want string
			var source sync.WaitGroup
			source.Go(func() { want = p.send(r.old.URL, key, secrets[key]) })
			got := here[i].send(r.new.URL, key, secrets[key])
			source.Wait()
			if got != want && p.current && key == "missing-keys" {
				// Whoever may read an object here may also name its current version, as mc does.
				p.path, _, _ = strings.Cut(p.path, "?")
				want = p.send(r.old.URL, key, secrets[key])
			}
			if got != want {
				r.Errorf("%q: %s /%s %s: MinIO: %s; objstore: %s", key, p.method, p.path, p.tags, want, got)
			}
			if want == "refused" {
				refused++
			}
		}
	}
	r.Logf("%d callers sent %d requests to each server, and MinIO refused %d", len(secrets), total, refused)
	if refused < total/10 || refused > total*9/10 {
		r.Error("the requests do not tell rights apart")
	}
}

// signByEveryMethod uses headers, chunks, URLs and forms of both signature versions, and a session.
func (r *rig) signByEveryMethod(key, secret string) {
	session, err := credentials.NewSTSAssumeRole(r.new.URL, credentials.STSAssumeRoleOptions{AccessKey: key, SecretKey: secret})
	r.Check(err)
	for name, creds := range map[string]*credentials.Credentials{"session": session,
		"v2": credentials.NewStaticV2(key, secret, ""), "v4": credentials.NewStaticV4(key, secret, "")} {
		c, err := minio.New(r.new.EndpointURL().Host, &minio.Options{Creds: creds, Region: "us-east-1"})
		r.Check(err)
		_, err = c.PutObject(r.Context(), "data", name, strings.NewReader(key), int64(len(key)), minio.PutObjectOptions{})
		r.Check(err)
		url, err := c.PresignedGetObject(r.Context(), "data", name, time.Hour, nil)
		r.Check(err)
		if got := (accessProbe{content: true}).outcome(http.Get(url.String())); got != "ok "+key {
			r.Errorf("%s URL of %s: %s", name, key, got)
		}
		policy := minio.NewPostPolicy()
		r.Check(policy.SetBucket("data"))
		r.Check(policy.SetKey(name))
		r.Check(policy.SetExpires(time.Now().UTC().Add(time.Hour)))
		url, fields, err := c.PresignedPostPolicy(r.Context(), policy)
		r.Check(err)
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		for field, value := range fields {
			r.Check(form.WriteField(field, value))
		}
		r.Check(form.WriteField("file", "x"))
		r.Check(form.Close())
		if got := (accessProbe{}).outcome(http.Post(url.String(), form.FormDataContentType(), &body)); got != "ok" {
			r.Errorf("%s form of %s: %s", name, key, got)
		}
	}
}

func TestMinIOsKeysReadAndAreRefusedTheSameHere(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.createGuardedData()
	secrets := r.createIdentities()
	secrets[""] = "" // anonymous
	migrate := func(flags ...string) string {
		out, errs := r.Exec(0, r.migrateCommand(flags...))
		if strings.Contains(out+errs, "hunter") {
			t.Errorf("a secret is in the output:\n%s%s", out, errs)
		}
		return out
	}
	r.mc("admin", "cluster", "iam", "export", "old", "--output", "first.zip")
	report := migrate("--iam", "first.zip", "--dry-run")
	for _, want := range []string{"admin actions", "s3:HeadBucket", "named principals", "called dev_team_"} {
		if !strings.Contains(report, want) {
			t.Errorf("the report lacks %q:\n%s", want, report)
		}
	}
	if got := (accessProbe{method: "PUT", path: "new"}).send(r.new.URL, mailKey, secrets[mailKey]); got != "refused" {
		t.Fatalf("after a dry run: %s", got)
	}
	r.killMigration(len(guardedObjects), "--iam", "first.zip")
	migrate("--iam", "first.zip")

	// MinIO is still in use, and a second archive catches up.
	secrets["reader"] = "hunter-rotated"
	r.mc("admin", "user", "add", "old", "reader", secrets["reader"])
	r.mc("admin", "user", "remove", "old", "leaver")
	r.mc("admin", "group", "add", "old", "dev team", "joiner")
	r.mc("admin", "cluster", "iam", "export", "old", "--output", "second.zip")
	migrate("--iam", "second.zip")

	r.compareAccess(secrets)
	for _, key := range []string{mailKey, wideKey} {
		r.signByEveryMethod(key, secrets[key])
	}
}
