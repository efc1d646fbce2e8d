package console

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/admin"
	"objstore/cmd/objstore/devcluster"
	"objstore/e2e/internal/browser"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

// pause is an empty body that takes its time.
type pause time.Duration

func (p pause) Read([]byte) (int, error) {
	<-time.After(time.Duration(p)) // the slowness is what is tested
	return 0, io.EOF
}

func TestTrafficPageFindsTheHeaviestUserAndASlowRequest(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	c := startCluster(t, 4) // other tests' users would be heavier
	c.addBucket(t, "datasets")
	as := func(key admin.Key) testclient.Client {
		return testclient.Client{AccessKey: key.AccessKey, SecretKey: key.Secret, Region: c.Region}
	}
	expect := func(status int) func(testclient.Response, error) testclient.Response {
		return func(res testclient.Response, err error) testclient.Response {
			t.Helper()
			must.Succeed(t, err)
			if res.Status != status {
				t.Fatalf("got %d %s, want %d", res.Status, res.Body, status)
			}
			return res
		}
	}
	users := map[string]admin.Key{}
	for _, name := range []string{"alice", "bob", "carol"} {
		users[name] = c.addUser(t, name, "read-write")
	}
	watcher := c.addUser(t, "watcher", "monitor")
	b := c.signIn(t, c.root())
	b.Follow("nav a[href='/console/traffic']")

	const key = "<b>slow</b>.bin"
	upload, err := http.NewRequestWithContext(t.Context(), http.MethodPut, c.Nodes[3].S3+"/datasets/%3Cb%3Eslow%3C/b%3E.bin",
		io.MultiReader(pause(2*time.Second), strings.NewReader("data")))
	must.Succeed(t, err)
	upload.ContentLength = 4
	upload.Header.Set("Expect", "100-continue") // so the pause begins when the node reads
	as(users["carol"]).Sign(upload, sigv4.UnsignedPayload)
	slow := "#request-" + expect(200)(as(users["carol"]).Send(upload)).Header.Get("X-Amz-Request-Id")

	// Bob is the heaviest, but not on any one node. A stranger uses Alice's access key most often.
	put := func(user string, node, mebibytes int) {
		expect(200)(as(users[user]).Do(t.Context(), "PUT", c.Nodes[node].S3+"/datasets/"+user, bytes.Repeat([]byte{1}, mebibytes<<20)))
	}
	put("alice", 1, 3)
	put("carol", 2, 2)
	put("bob", 1, 2)
	put("bob", 2, 1)
	put("bob", 3, 1)
	put("bob", 3, 1)
	for range 20 {
		expect(403)(as(admin.Key{AccessKey: users["alice"].AccessKey, Secret: "a guess"}).Do(t.Context(), "GET", c.Nodes[1].S3+"/datasets/alice", nil))
	}

	// The page is not loaded again, so only its refresh can show this.
	b.Until("the users in the order of their load", func() bool {
		names := slices.DeleteFunc(b.Texts("#users tbody th"), func(name string) bool { return name == "root" })
		return slices.Equal(names, []string{"bob", "alice", "(unauthenticated)", "carol"})
	})
	b.Await("#buckets tbody th", "datasets")
	b.Await("#clients tbody th", "127.")
	b.Await(slow+" .object", "datasets/"+key)
	b.Await(slow+" .user", "carol")
	b.Await(slow, "on n4")
	if waited, err := time.ParseDuration(strings.ReplaceAll(b.Text(slow+" .client"), " ", "")); err != nil || waited < 500*time.Millisecond {
		t.Errorf("the wait for the client is %v, %v", waited, err)
	}
	b.Screenshot("traffic")
	checkFitsAPhone(t, b)
	checkBacklogsOnAPhone(t, c, b)

	b.SignIn(c.Nodes[0].Admin, watcher.AccessKey, watcher.Secret)
	b.Open(c.page("traffic"))
	b.Await(slow, "name hidden")
	if page := b.Text("main"); strings.Contains(page, ".bin") {
		t.Errorf("a user who may not list the bucket sees an object's name:\n%s", page)
	}

	_, err = devcluster.Kill(t.Context(), c.Dir, "n3")
	must.Succeed(t, err)
	b.Await("#missing", "The requests of n3 are missing")
	checkPlainMessages(t, b)
}

// checkBacklogsOnAPhone makes a backlog whose details have an error.
func checkBacklogsOnAPhone(t *testing.T, c *cluster, b *browser.Browser) {
	t.Helper()
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	defer receiver.Close()
	target, err := c.admin(t).AddTarget(t.Context(), "indexer", admin.TargetRequest{Kind: "webhook", URL: receiver.URL, NoCheck: true})
	must.Succeed(t, err)
	rule := types.QueueConfiguration{QueueArn: &target.ARN, Events: []types.Event{"s3:ObjectCreated:*"}}
	_, err = c.s3(c.root()).PutBucketNotificationConfiguration(t.Context(), &s3.PutBucketNotificationConfigurationInput{
		Bucket: new("datasets"), SkipDestinationValidation: new(true),
		NotificationConfiguration: &types.NotificationConfiguration{QueueConfigurations: []types.QueueConfiguration{rule}}})
	must.Succeed(t, err)
	c.put(t, "datasets", "new", nil)

	b.Open(c.page("backlogs"))
	b.Await("#backlogs .cause", "502")
	b.Screenshot("backlogs")
	checkFitsAPhone(t, b)
	b.Open(c.page("overview"))
	b.Await("#backlogs tbody", "indexer")
	checkFitsAPhone(t, b)
}
