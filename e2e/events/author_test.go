package events

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/e2e/internal/release"
	"objstore/internal/test/must"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

func TestRulesAndTheirAuthors(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1)
	r.addSelfAsTarget()
	r.subtest("take over", (*rig).takeOver)
	r.subtest("encoded prefix", (*rig).encodePrefix)
	r.subtest("probe", (*rig).hideProbe)
}

func (r *rig) addSelfAsTarget() {
	key := must.TempFile(r, string(r.objstore("admin", "user", "add", "replicator", "--policy", "admin", "--json")))
	r.addTarget("dr", "--s3", r.nodes[0].URL, "--key-file", key)
}

// newPair creates a bucket and BUCKET-copy, with versioning.
func (r *rig) newPair(bucket string) {
	for _, name := range []string{bucket, bucket + "-copy"} {
		r.Put(r.nodes[0], name, "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	}
}

func (r *rig) replicate(author stores.Server, bucket string) {
	r.Helper()
	r.Set(author, bucket, "replication", "<ReplicationConfiguration><Role>dr</Role><Rule><Status>Enabled</Status><Prefix></Prefix>"+
		"<Destination><Bucket>arn:aws:s3:::"+bucket+"-copy</Bucket></Destination></Rule></ReplicationConfiguration>")
}

func (r *rig) awaitCopy(bucket, key string) {
	r.Helper()
	testwait.Await(r, "the copy of "+key, func() error {
		if status, _, _ := r.Try(r.nodes[0], http.MethodHead, bucket+"-copy/"+key, "", ""); status != http.StatusOK {
			return fmt.Errorf("status %d", status)
		}
		return nil
	})
}

const outsideLoopback = `"Principal":"*","Condition":{"NotIpAddress":{"aws:SourceIp":"127.0.0.0/8"}}`

func (r *rig) deny(bucket, action, elements string) {
	r.Helper()
	r.Set(r.nodes[0], bucket, "policy", fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":%q,
"Resource":["arn:aws:s3:::%s","arn:aws:s3:::%[2]s/*"],%s}]}`, action, bucket, elements))
}

// awaitStatus returns the status of one kind, once it has a text.
func (r *rig) awaitStatus(kind, bucket, text string) (status string) {
	r.Helper()
	testwait.Await(r, "a status with "+text, func() error {
		status = string(r.objstore("admin", kind, "status", bucket))
		if !strings.Contains(status, text) {
			return fmt.Errorf("got %s", status)
		}
		return nil
	})
	r.Log(status)
	return status
}

func (r *rig) takeOver() {
	root, ann := r.nodes[0], r.addUser("ann", "admin")
	hook := r.addWebhook("ingest")
	r.newPair("photos")
	r.deny("photos", "s3:*", outsideLoopback)
	r.Set(ann, "photos", "notification", rulesFor("", hook.arn))
	r.replicate(ann, "photos")
	r.Put(root, "photos/1", "x")
	r.awaitEvents(hook, 1)
	r.awaitCopy("photos", "1")

	r.deny("photos", "s3:*", `"Principal":{"AWS":"arn:aws:iam:::user/ann"}`)
	r.Put(root, "photos/2", "x")
	for _, kind := range []string{"notification", "replication"} {
		r.Mentions(r.awaitStatus(kind, "photos", "aws s3api put-bucket-"+kind), "user ann", "the policy of bucket photos denies")
	}
	r.wantEvents(hook.all(), "ObjectCreated:Put 1")
	r.deny("photos", "s3:*", outsideLoopback)
	r.awaitEvents(hook, 2)
	r.awaitCopy("photos", "2")

	var out string
	for _, command := range []string{"show", "disable", "remove"} {
		out = string(r.objstore("admin", "user", command, "ann"))
		r.Mentions(out, "replication from bucket photos to dr", "notification from bucket photos to ingest")
	}
	r.Log(out)
	r.Put(root, "photos/3", "x")
	r.awaitBacklog("photos", "ingest", failsWith("has been deleted"))
	for _, line := range regexp.MustCompile("aws s3api put.*").FindAllString(out, -1) {
		line = strings.NewReplacer("BUCKET", "photos", "aws s3api", `"$0" --endpoint-url "$1" s3api`).Replace(line)
		// If reading the rules fails, they must not be replaced by none.
		broken := strings.Replace(line, "$(", "$(false && ", 1)
		cmd := r.Command("sh", "-c", "! "+broken+" && "+line, testenv.Program(r, "aws"), root.URL)
		cmd.Env = append(cmd.Env, root.Keys()...)
		r.Exec(0, cmd)
	}
	r.awaitEvents(hook, 3)
	r.awaitCopy("photos", "3")
	r.awaitBacklog("photos", "ingest", func(b admin.Backlog) bool { return b.Author == "root" && !b.Denied })
}

func (r *rig) encodePrefix() {
	root, hook := r.nodes[0], r.addWebhook("encoded")
	r.newBucket("tables")
	r.deny("tables", "s3:ListBucket", `"Principal":"*","Condition":{"StringLike":{"s3:prefix":"c d/*"}}`)
	for prefix, key := range map[string]string{"date%3D2027/": "date=2027/x", "a+b/": "a b/x", "c+d/": "c d/x"} {
		before := len(hook.all())
		r.Set(root, "tables", "notification", rulesFor(prefix, hook.arn))
		r.Put(root, "tables/"+key, "x")
		r.awaitBacklog("tables", "encoded", current)
		if sent := len(hook.all()) > before; sent == (key == "c d/x") {
			r.Errorf("prefix %s, key %s: sent is %t", prefix, key, sent)
		}
	}
}

func (r *rig) hideProbe() {
	const name, replica = ".objstore-replication-probe-", "X-Amz-Objstore-Replica"
	const key = name + "0123456789ABCDEF"
	root, hook := r.nodes[0], r.addWebhook("arrivals")
	r.newPair("probed")
	r.Set(root, "probed-copy", "notification", rulesFor("", hook.arn))
	r.replicate(root, "probed")
	r.Put(root, "probed/real", name)
	r.awaitCopy("probed", "real")

	data, sum := strings.Repeat("x", len(name)), md5.Sum([]byte(name))
	r.Put(root, "probed-copy/"+key, data, replica, "true")
	r.Put(root, "probed-copy/"+key, "", replica, "true", "X-Amz-Copy-Source", "probed/real")
	status, _, _ := r.Try(root, http.MethodPut, "probed-copy/"+key, "", data, replica, "true", "Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	if status != http.StatusBadRequest {
		r.Errorf("other data with the probe's digest got status %d", status)
	}
	r.awaitBacklog("probed-copy", "arrivals", current)
	r.wantEvents(hook.all(), "ObjectCreated:Put real", "ObjectCreated:Put "+key, "ObjectCreated:Copy "+key)
}

func TestRulesOfRelease04Continue(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	r := &rig{Rig: stores.New(t)}
	old := release.MustBinary(r, release.V04)
	r.cluster = testcluster.Start(t, &testcluster.Dev{Binary: old, Args: []string{"--nodes", "1"}, Env: testcluster.Settings()})
	root := r.Connect(r.cluster.Nodes[0].S3, r.cluster.AccessKey, r.cluster.SecretKey)
	r.nodes = []stores.Server{root}
	r.addSelfAsTarget()
	hook := r.addWebhook("ingest")
	for _, bucket := range []string{"fenced", "partial"} {
		r.newPair(bucket)
		r.replicate(root, bucket)
	}
	r.Set(root, "fenced", "notification", rulesFor("", hook.arn))
	r.deny("fenced", "s3:*", outsideLoopback)
	r.deny("partial", "s3:GetObjectVersion", `"Principal":"*","Condition":{"StringNotEquals":{"s3:ExistingObjectTag/share":"yes"}}`)

	r.Check(r.cluster.Stop())
	r.cluster.Binary = testcluster.MustBinary(t)
	started := make(chan error, 1)
	go func() { started <- r.cluster.Start(r.Context()) }() // It waits until the node serves.
	testwait.Await(t, "the upgrade", func() error {
		_, err := r.cluster.Run(r.Context(), "admin", "upgrade", "finalize", "--dir", filepath.Join(r.cluster.Dir, "n1", "d1"))
		return err
	})
	r.Check(<-started)
	r.Put(root, "fenced/upgraded", "x")
	r.Put(root, "partial/upgraded", "x", "X-Amz-Tagging", "share=yes")
	r.awaitEvents(hook, 1)
	r.awaitCopy("partial", "upgraded")
	r.awaitStatus("replication", "fenced", "aws:SourceIp is absent")
	r.replicate(root, "fenced")
	r.awaitCopy("fenced", "upgraded")
}
