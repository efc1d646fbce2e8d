package events

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/errgroup"

	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

func TestEventsSurviveFailuresOfLeadersAndBrokers(t *testing.T) {
	t.Parallel()
	r := newRig(t, 3)
	r.subtest("broker restart", func(r *rig) { r.restartBroker(testcluster.SoakSize(60, 2000)) })
	r.subtest("full stream", (*rig).overfillOldStream)
	r.subtest("deleted bucket", func(r *rig) { r.deleteBucket(testcluster.SoakSize(30, 2000)) })
	r.subtest("killed leaders", func(r *rig) { r.killLeaders(testcluster.SoakSize(200, 2000), testcluster.SoakSize(1, 4)) })
	r.subtest("mc mirror", (*rig).mirrorWithWatch)
	r.subtest("mc watch", (*rig).watchThroughFailures) // last: it leaves two nodes down
}

// load writes versions to a few keys in the background, through any node that works.
type load struct {
	errgroup.Group
	done     atomic.Int64
	versions []string // those that were acknowledged; valid after Wait
}

func (r *rig) startLoad(bucket string, count int) *load {
	var clients []*minio.Client
	for _, s := range r.nodes {
		c, err := minio.New(s.EndpointURL().Host, &minio.Options{MaxRetries: 1, Region: "us-east-1",
			Creds: credentials.NewStaticV4(s.AccessKey, s.SecretKey, "")})
		r.Check(err)
		clients = append(clients, c)
	}
	const writers = 4
	l := &load{versions: make([]string, count)}
	for node := range writers {
		l.Go(func() (err error) {
			for i := node; i < count && err == nil; i += writers {
				err = testcluster.Poll(r.Context(), patience.Limit, "a write", func() error {
					info, err := clients[node%len(clients)].PutObject(r.Context(), bucket, fmt.Sprint(i%23), strings.NewReader("x"), 1,
						minio.PutObjectOptions{DisableContentSha256: true})
					l.versions[i] = info.VersionID
					if err != nil {
						node++
					}
					return err
				})
				l.done.Add(1)
			}
			return err
		})
	}
	return l
}

// wantVersions requires one event for each stored version, which includes each acknowledged one.
func (r *rig) wantVersions(bucket string, acknowledged []string, events []received) {
	r.Helper()
	var stored, reported []string
	for o := range r.nodes[0].ListObjectsIter(r.Context(), bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		r.Check(o.Err)
		stored = append(stored, o.VersionID)
	}
	for _, e := range events {
		reported = append(reported, e.S3.Object.VersionID)
	}
	slices.Sort(stored)
	slices.Sort(reported)
	r.Logf("%d writes were acknowledged, %d stored and %d reported", len(acknowledged), len(stored), len(reported))
	if !slices.Equal(stored, reported) || slices.ContainsFunc(acknowledged, func(id string) bool { return !slices.Contains(reported, id) }) {
		r.Fatal("the events differ from the writes")
	}
}

func (r *rig) killLeaders(writes, kills int) {
	const bucket = "elections"
	hook, broker := r.addWebhook("hook"), r.startBroker()
	r.newBucket(bucket, hook.arn, r.addTarget("bus", "--nats", broker.URL, "--subject", "objects.all"))
	r.Check(r.nodes[0].EnableVersioning(r.Context(), bucket))
	group := r.awaitBacklog(bucket, "hook", current).Group
	var acknowledged []string
	for range kills {
		leader := r.leader(group)
		hook.down.Store(true) // each leader dies with undelivered events
		refused := hook.refused.Load()
		l := r.startLoad(bucket, writes/kills)
		testwait.Await(r, "a refused event", func() error { return atLeast(hook.refused.Load(), refused+1) })
		r.objstore("dev", "kill", leader)
		r.Logf("killed %s after %d writes", leader, len(acknowledged)+int(l.done.Load()))
		hook.down.Store(false)
		r.Check(l.Wait())
		acknowledged = append(acknowledged, l.versions...)
		r.awaitEvents(hook, len(acknowledged))
		r.objstore("dev", "start", leader)
	}
	r.awaitBacklog(bucket, "hook", current)
	r.awaitBacklog(bucket, "bus", current)
	r.wantVersions(bucket, acknowledged, hook.all())
	r.wantVersions(bucket, acknowledged, r.published(broker)["objects.all"])
}

// restartBroker has two targets in one stream, which must not take each other's events for repeats.
func (r *rig) restartBroker(writes int) {
	const bucket = "restart"
	broker := r.startBroker()
	r.newBucket(bucket, r.addTarget("one", "--nats", broker.URL, "--subject", "objects.one"),
		r.addTarget("two", "--nats", broker.URL, "--subject", "objects.two"))
	r.Check(r.nodes[0].EnableVersioning(r.Context(), bucket))
	l := r.startLoad(bucket, writes)
	testwait.Await(r, "the first events", func() error { return atLeast(len(r.published(broker)), 2) })
	broker.Process.Kill()
	r.Check(l.Wait())
	r.Put(r.nodes[1], bucket+"/while-down", "x")
	r.awaitBacklog(bucket, "one", failsWith("NATS"))
	broker.Start(r.T, broker.JetStream())
	for _, target := range []string{"one", "two"} {
		r.awaitBacklog(bucket, target, current)
		r.wantVersions(bucket, l.versions, r.published(broker)["objects."+target])
	}
}

func (r *rig) deleteBucket(objects int) {
	const bucket = "deleted"
	hook := r.addWebhook("removals")
	r.newBucket(bucket)
	r.Fill(r.nodes[0], bucket, objects, 1)
	r.mc("event", "add", "n1/"+bucket, hook.arn)
	hook.down.Store(true)
	r.mc("rb", "--force", "n2/"+bucket)
	hook.down.Store(false)
	r.awaitEvents(hook, objects)
	removed := map[string]bool{}
	for _, e := range hook.all() {
		if e.EventName != "ObjectRemoved:Delete" || e.S3.Bucket.Name != bucket || removed[e.key] {
			r.Fatalf("unexpected %+v", e)
		}
		removed[e.key] = true
	}
	r.newBucket(bucket, hook.arn)
	r.Put(r.nodes[0], bucket+"/"+hook.all()[objects-1].key, "x")
	r.awaitEvents(hook, objects+1) // the receiver checks its ID and sequencer
}

// overflow writes in rounds that fit into the log, so that the live target need not win a race.
func (r *rig) overflow(writes, keyBytes int) {
	const bucket = "overflow"
	dead, live := r.addWebhook("dead"), r.addWebhook("live")
	r.newBucket(bucket, dead.arn, live.arn)
	dead.down.Store(true)
	for i := 1; i <= writes; i++ {
		r.Put(r.nodes[0], fmt.Sprintf("%s/%0*d", bucket, keyBytes, i), "x")
		if i%25 == 0 {
			r.awaitEvents(live, i)
		}
	}
	r.awaitBacklog(bucket, "live", current)
	if b := r.awaitBacklog(bucket, "dead", failsWith("503")); b.LogBytes > 64<<10 || b.Gaps == 0 || int(b.Missed+b.Pending) != writes {
		r.Fatalf("after %d writes: %+v", writes, b)
	}
	dead.down.Store(false)
	missed := int(r.awaitBacklog(bucket, "dead", drained).Missed)
	got := summaries(dead.all())
	r.Logf("of %d events, the dead target got %d and missed %d", writes, len(got), missed)
	if len(got)+missed < writes || !slices.Contains(got, summaries(live.all())[writes-1]) {
		r.Fatal("some events were neither delivered nor counted")
	}
	r.objstore("admin", "notification", "acknowledge", bucket, "dead")
	r.awaitBacklog(bucket, "dead", current)
}

func (r *rig) refuseOneKey(waitForGivingUp bool) {
	const bucket = "picky"
	hook := r.addWebhook("picky")
	r.newBucket(bucket, hook.arn)
	r.Put(r.nodes[0], bucket+"/"+invalidKey, "x")
	r.awaitBacklog(bucket, "picky", failsWith("422"))
	r.Put(r.nodes[0], bucket+"/good", "x")
	r.awaitEvents(hook, 1)
	if !waitForGivingUp {
		r.Set(r.nodes[0], bucket, "notification", rulesFor("good", hook.arn))
	}
	if b := r.awaitBacklog(bucket, "picky", drained); waitForGivingUp && b.Missed != 1 {
		r.Fatalf("the event was not counted: %+v", b)
	}
}

// restoreBackup takes the log's position back, so that a new change gets that of a lost one.
func (r *rig) restoreBackup() {
	const bucket = "restored"
	hook := r.addWebhook("restored")
	r.newBucket(bucket, hook.arn)
	key := filepath.Join(r.Home, "key")
	backup := filepath.Join(r.Home, "backup")
	dir := r.cluster.Nodes[0].Data[0]
	r.Exec(0, r.Command(r.cluster.Binary, "admin", "backup", "keygen", key))
	r.objstore("admin", "backup", backup, "--key-file", key)
	r.Put(r.nodes[0], bucket+"/key", "lost")
	r.Remove(r.nodes[0], bucket+"/key", "")
	r.awaitEvents(hook, 2)

	r.objstore("dev", "kill", "n1")
	for _, name := range []string{"meta", "replicas.json"} {
		r.Check(os.RemoveAll(filepath.Join(dir, name)))
	}
	r.Exec(0, r.Command(r.cluster.Binary, "recover", "--yes", "--backup", backup, "--key-file", key, dir))
	r.objstore("dev", "start", "n1")
	r.Call(r.nodes[0], http.MethodPut, bucket+"/key", "", "new")
	r.awaitBacklog(bucket, "restored", current)
	r.wantEvents(hook.all(), "ObjectCreated:Put key", "ObjectRemoved:Delete key", "ObjectCreated:Put key")
}
