package events

import (
	"bytes"
	"encoding/json"
	"mime/multipart"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/must"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

func TestNotificationsOfOneNode(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, "OBJ_CHANGE_LOG_BYTES=64KiB", "OBJ_LIFECYCLE_DAY=1s", "OBJ_LIFECYCLE_INTERVAL=1s")
	r.subtest("mc and the AWS CLI", func(r *rig) { r.configureWithClients(testcluster.SoakSize(false, true)) })
	r.subtest("every kind", (*rig).causeEveryKind)
	r.subtest("revoked grant", (*rig).revokeGrant)
	r.subtest("refused key", func(r *rig) { r.refuseOneKey(testcluster.SoakSize(false, true)) })
	r.subtest("full log", func(r *rig) { r.overflow(testcluster.SoakSize(150, 2000), testcluster.SoakSize(800, 20)) })
	r.subtest("recovery", (*rig).restoreBackup)
}

// configureWithClients starts from the manual's rules.
func (r *rig) configureWithClients(withBoto3 bool) {
	root, hook := r.nodes[0], r.addWebhook("ingest")
	aws := func(args ...string) string {
		cmd := r.Command(testenv.Program(r, "aws"), append([]string{"--endpoint-url", root.URL, "s3api"}, append(args, "--bucket", "photos")...)...)
		cmd.Env = append(cmd.Env, root.Keys()...)
		out, _ := r.Exec(0, cmd)
		return out
	}
	page := must.ReadFile(r, "../../docs/operations/notifications.md")
	rules := regexp.MustCompile("(?s)```json\n(.*?)```").FindSubmatch(page)[1]
	r.Check(os.WriteFile(filepath.Join(r.Home, "rules.json"), rules, 0o600))
	r.newBucket("photos")
	aws("put-bucket-notification-configuration", "--notification-configuration", "file://rules.json")
	if withBoto3 {
		cmd := r.Command(testcluster.Python(r.T, "boto3"), "-c", `import boto3, sys
n = boto3.resource("s3", endpoint_url=sys.argv[1]).BucketNotification("photos")
n.put(NotificationConfiguration={"QueueConfigurations": n.queue_configurations, "TopicConfigurations": []})`, root.URL)
		cmd.Env = append(cmd.Env, root.Keys()...)
		r.Exec(0, cmd)
	}
	for range 2 {
		r.mc("event", "add", "n1/photos", hook.arn, "--suffix", ".png")
	}
	listed := r.mc("event", "ls", "n1/photos")
	r.Mentions(listed, `prefix="incoming/"`, `suffix=".png"`)
	if strings.Count(listed, hook.arn) != 2 {
		r.Fatalf("want two rules:\n%s", listed)
	}
	for _, key := range []string{"incoming/a.jpg", "incoming/b.txt", "c.jpg", "d.png"} {
		r.Put(root, "photos/"+key, "x")
	}
	r.awaitEvents(hook, 2)

	r.mc("event", "rm", "n1/photos", hook.arn, "--event", "put,delete,get", "--suffix", ".png")
	var put, got any
	r.Check(json.Unmarshal(rules, &put))
	r.Check(json.Unmarshal([]byte(aws("get-bucket-notification-configuration")), &got))
	if !reflect.DeepEqual(got, put) {
		r.Errorf("got %v, want %v", got, put)
	}
	r.mc("event", "rm", "n1/photos", "--force")
	r.Put(root, "photos/unreported", "x")
	r.Set(root, "photos", "notification", rulesFor("", hook.arn))
	r.Remove(root, "photos/d.png", "")
	r.awaitBacklog("photos", "ingest", current)
	r.wantEvents(hook.all(), "ObjectCreated:Put incoming/a.jpg", "ObjectCreated:Put d.png", "ObjectRemoved:Delete d.png")
}

func (r *rig) causeEveryKind() {
	const key = "a b/ü+%41&"
	root, hook := r.nodes[0], r.addWebhook("kinds")
	r.newBucket("kinds", hook.arn)
	put, _ := r.Call(root, http.MethodPut, "kinds/"+key, "", "data")
	r.Put(root, "kinds/"+key, "overwritten")

	// None of these changes anything.
	r.Call(root, http.MethodGet, "kinds/"+key, "", "")
	r.Remove(root, "kinds/absent", "")
	for _, header := range [][]string{{"If-None-Match", "*"}, {"If-Match", `"other"`}, {"X-Amz-Checksum-Crc32", "AAAAAA=="}} {
		if status, _, _ := r.Try(root, http.MethodPut, "kinds/"+key, "", "refused", header...); status/100 != 4 {
			r.Fatalf("%q: status %d", header, status)
		}
	}

	r.Put(root, "kinds/copy", "", "X-Amz-Copy-Source", "kinds/a%20b/%C3%BC%2B%2541%26")
	r.PutParts(root, "kinds", "parts", 10)
	r.postForm("kinds", "form")
	r.Set(root, "kinds/copy", "tagging", stores.TagSet("k", "v"))
	r.Remove(root, "kinds/copy", "tagging")
	r.Remove(root, "kinds/copy", "")
	r.Check(root.EnableVersioning(r.Context(), "kinds"))
	r.Remove(root, "kinds/parts", "")
	r.Set(root, "kinds", "lifecycle", "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>form</Prefix></Filter>"+
		"<Expiration><Days>1</Days></Expiration><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>"+
		"</NoncurrentVersionExpiration></Rule></LifecycleConfiguration>")
	want := []string{"ObjectCreated:Put " + key, "ObjectCreated:Put " + key, "ObjectCreated:Copy copy",
		"ObjectCreated:CompleteMultipartUpload parts", "ObjectCreated:Post form", "ObjectTagging:Put copy", "ObjectTagging:Delete copy",
		"ObjectRemoved:Delete copy", "ObjectRemoved:DeleteMarkerCreated parts", "LifecycleExpiration:DeleteMarkerCreated form",
		"LifecycleExpiration:Delete form", "LifecycleExpiration:Delete form"} // the version, then its marker
	r.awaitEvents(hook, len(want))
	r.awaitBacklog("kinds", "kinds", current)
	r.wantEvents(hook.all(), want...)
	for _, e := range hook.all() {
		if o := e.S3.Object; e.ResponseElements.RequestID == put.Get("X-Amz-Request-Id") && *o.Size == 4 && `"`+o.ETag+`"` == put.Get("ETag") &&
			e.UserIdentity.PrincipalID == "root" && strings.HasPrefix(e.RequestParameters.SourceIPAddress, "127.") &&
			e.Region == "us-east-1" && e.S3.Bucket.Owner.PrincipalID != "" {
			return
		}
	}
	r.Errorf("no event describes the first PUT, %v: %+v", put, hook.all())
}

func (r *rig) postForm(bucket, key string) {
	policy := minio.NewPostPolicy()
	r.Check(policy.SetBucket(bucket))
	r.Check(policy.SetKey(key))
	r.Check(policy.SetExpires(time.Now().Add(time.Hour)))
	u, fields, err := r.nodes[0].PresignedPostPolicy(r.Context(), policy)
	r.Check(err)
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	for name, value := range fields {
		r.Check(form.WriteField(name, value))
	}
	r.Check(form.WriteField("file", "x"))
	r.Check(form.Close())
	resp, err := http.Post(u.String(), form.FormDataContentType(), &body)
	r.Check(err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent {
		r.Fatal(resp.Status)
	}
}

func (r *rig) revokeGrant() {
	ann := r.addUser("ann", "own-buckets")
	hook := r.addWebhook("granted", "--user", "ann")
	r.Call(ann, http.MethodPut, "anns", "", "")
	r.Set(ann, "anns", "notification", rulesFor("", hook.arn))
	r.Put(ann, "anns/before", "x")
	r.awaitEvents(hook, 1)
	r.objstore("admin", "target", "set", "granted", "--remove-user", "ann")
	r.Put(ann, "anns/after", "x")
	r.awaitBacklog("anns", "granted", failsWith("no grant"))
	r.wantEvents(hook.all(), "ObjectCreated:Put before")
	r.objstore("admin", "target", "set", "granted", "--user", "ann")
	r.awaitEvents(hook, 2)
}
