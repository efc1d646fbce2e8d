package console

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// team has a key that may read and write one bucket, whose quota has room for one checkpoint.
type team struct {
	*cluster
	key                admin.Key
	bucket, checkpoint string
}

func newTeam(t *testing.T, bucket string) *team {
	t.Helper()
	c := sharedCluster(t)
	_, err := c.admin(t).CreateBucket(t.Context(), bucket, admin.BucketRequest{QuotaBytes: 25 << 20})
	must.Succeed(t, err)
	created, err := c.admin(t).CreateUser(t.Context(), bucket, admin.UserRequest{Grant: []admin.Grant{{Bucket: bucket, Write: true}}})
	must.Succeed(t, err)
	checkpoint := filepath.Join(t.TempDir(), "checkpoint")
	must.Succeed(t, os.WriteFile(checkpoint, make([]byte, 20<<20), 0o600))
	return &team{c, created.Key, bucket, checkpoint}
}

func (m *team) command(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), m.Binary, args...)
	cmd.Env = append(testcluster.Environ(), "AWS_ACCESS_KEY_ID="+m.key.AccessKey, "AWS_SECRET_ACCESS_KEY="+m.key.Secret,
		"AWS_ENDPOINT_URL="+m.Nodes[0].S3, "OBJSTORE_ADMIN_ENDPOINT="+m.Nodes[0].Admin, "OBJSTORE_RDMA=off")
	return cmd
}

// preempt kills a save that has stored all its parts, and returns the error of the next save.
func (m *team) preempt(t *testing.T) string {
	t.Helper()
	node, err := url.Parse(m.Nodes[0].S3)
	must.Succeed(t, err)
	completing := make(chan struct{}, 1)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.Query().Has("uploadId") {
			completing <- struct{}{}
			<-t.Context().Done()
			return
		}
		httputil.NewSingleHostReverseProxy(node).ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	job, err := testcluster.StartProcess(m.command(t, "cp", m.checkpoint, "s3://"+m.bucket+"/step 1", "--endpoint", proxy.URL), filepath.Join(t.TempDir(), "log"))
	must.Succeed(t, err)
	select {
	case <-completing:
		job.Kill()
	case <-job.Exited():
		t.Fatalf("the save ended early: %s", job.Output())
	}
	refusal, err := testcluster.CombinedOutput(m.save(t))
	if err == nil || !strings.Contains(refusal, "Other unfinished uploads hold 20 MiB") || strings.Contains(refusal, "Objects") {
		t.Fatalf("the next save ended with %v: %s", err, refusal)
	}
	return refusal
}

func (m *team) save(t *testing.T) *exec.Cmd {
	t.Helper()
	return m.command(t, "cp", m.checkpoint, "s3://"+m.bucket+"/step 2")
}

func requireMatch(t *testing.T, text, pattern string) []string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("nothing matches %q in:\n%s", pattern, text)
	}
	return match
}

func TestATeamFreesItsQuotaByCommandLine(t *testing.T) {
	m := newTeam(t, "preempted-command")
	list := strings.Fields(requireMatch(t, m.preempt(t), `run objstore (uploads s3://\S+)`)[1])

	shown := testcluster.MustRun(t, m.command(t, "admin", "bucket", "show", m.bucket))
	requireMatch(t, shown, `^objects +0\n(?s:.*)unfinished uploads +20.0 MiB in 1 upload\nquota +25.0 MiB\n$`)
	info, err := m.Run(t.Context(), "admin", "info", "--dir", m.Dir)
	must.Succeed(t, err)
	requireMatch(t, string(info), `unfinished +[\d.]+ MiB in \d+ upload`)

	// The job has only just died, so its upload is not idle yet.
	requireMatch(t, testcluster.MustRun(t, m.command(t, append(list, "--abort")...)), "Aborted 0 uploads")
	listed := testcluster.MustRun(t, m.command(t, list...))
	requireMatch(t, listed, `recent .* 20 MiB +"?step 1`)
	flags := strings.Fields(requireMatch(t, listed, `with (--abort .*)\.`)[1])
	requireMatch(t, testcluster.MustRun(t, m.command(t, append(list, flags...)...)), "Aborted 1 upload with 20 MiB")
	testcluster.MustRun(t, m.save(t))

	// A writer's own parts are no leftover.
	own, err := m.s3(m.key).CreateMultipartUpload(t.Context(), &s3.CreateMultipartUploadInput{Bucket: &m.bucket, Key: new("own")})
	must.Succeed(t, err)
	for number := range int32(2) {
		_, err = m.s3(m.key).UploadPart(t.Context(), &s3.UploadPartInput{Bucket: &m.bucket, Key: own.Key, UploadId: own.UploadId,
			PartNumber: new(number + 1), Body: bytes.NewReader(make([]byte, 3<<20))})
	}
	requireMatch(t, fmt.Sprint(err), `This upload has stored 3.0 MiB so far\. Objects`)
	testcluster.MustRun(t, m.command(t, append(list, flags...)...))

	// Only who may list the bucket learns its figures from the error.
	overfill := func(key admin.Key) string {
		_, err := m.s3(key).PutObject(t.Context(), &s3.PutObjectInput{Bucket: &m.bucket, Key: new("more"), Body: bytes.NewReader(make([]byte, 6<<20))})
		if err == nil || !strings.Contains(err.Error(), "QuotaExceeded") {
			t.Fatalf("a write beyond the quota ended with %v", err)
		}
		return err.Error()
	}
	requireMatch(t, overfill(m.key), `The quota is 25 MiB\. Objects and their old versions hold 20 MiB`)
	must.Succeed(t, m.admin(t).PutPolicy(t.Context(), "drop-box",
		[]byte(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::`+m.bucket+`/*"}]}`)))
	if text := overfill(m.addUser(t, "drop-box", "drop-box")); strings.Contains(text, "MiB") || !strings.Contains(text, "objstore uploads") {
		t.Errorf("a user who may only write got: %s", text)
	}
}

func TestATeamFreesItsQuotaInTheConsole(t *testing.T) {
	m := newTeam(t, "preempted-console")
	tab := requireMatch(t, m.preempt(t), `tab (.*) in the console`)[1]
	const slowKey = "slow\x01 +%.bin"
	client := m.s3(m.key)
	slow, err := client.CreateMultipartUpload(t.Context(), &s3.CreateMultipartUploadInput{Bucket: &m.bucket, Key: new(slowKey)})
	must.Succeed(t, err)

	b := m.signIn(t, m.key)
	b.Open(m.page("bucket?bucket=" + m.bucket))
	requireShown(t, b, "#usage", "20.0 MiB in 2 uploads", "25.0 MiB", "80% used")
	if facts := b.Text("#facts"); strings.Contains(facts, "root") {
		t.Errorf("the team sees the bucket's owner: %s", facts)
	}
	requireShown(t, b, "#uploads-tab", tab)
	b.Follow("#uploads-tab")
	requireShown(t, b, "tbody", "step 1", "20.0 MiB", "slow")
	b.Screenshot("bucket-uploads")

	// The slow writer stores a part after the page was shown.
	_, err = client.UploadPart(t.Context(), &s3.UploadPartInput{Bucket: &m.bucket, Key: new(slowKey), UploadId: slow.UploadId,
		PartNumber: new(int32(1)), Body: strings.NewReader("part")})
	must.Succeed(t, err)
	b.Click("#select-all")
	b.Follow("#selection button")
	requireShown(t, b, "#notice", "Aborted 1 upload, which held 20", "Kept 1 upload")
	testcluster.MustRun(t, m.save(t))
	b.Click("#select-all")
	b.Follow("#selection button")
	requireShown(t, b, "#objects", "no unfinished uploads")

	m.addBucket(t, "another-teams")
	b.Open(m.page("bucket?bucket=another-teams"))
	if b.Count("#usage, #uploads-tab") != 0 {
		t.Errorf("the team sees another bucket's usage: %s", b.Text("main"))
	}
}
