package compat

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/admin"
	"objstore/internal/test/must"
)

// Frozen targets and rules depend on these. The addresses are in the test's own network namespace.
const (
	sourceBucket = "replicated" // its copy has the same name
	siteHost     = 9
	hookAddress  = "127.0.0.9:8080"
	hookPath     = "/sealed-path"
	hookToken    = "the-sealed-token"
)

type event struct{ Name, Key, Version string }

// backlog records the changes of sourceBucket.
type backlog struct {
	Events []event // The webhook must receive these.
}

// receivers are the targets of sourceBucket: a second site of one node, and a webhook.
type receivers struct {
	t       *testing.T
	site    *testCluster
	siteURL string // of its target
	hook    *httptest.Server
	events  sync.Map // its keys are the events received

	siteARN, hookARN string // They are set by subscribe.
}

// startReceivers starts receivers that have nothing yet.
func startReceivers(t *testing.T, v version) *receivers {
	r := &receivers{t: t, site: newCluster(t)}
	n := r.site.nodes[0]
	n.setHost(t, siteHost)
	r.siteURL = n.S3()
	r.start(v)
	must.Succeed(t, manifest{}.writer(t, n, sourceBucket).enableVersioning())
	return r
}

func (r *receivers) start(v version) {
	listener, err := net.Listen("tcp", hookAddress)
	must.Succeed(r.t, err)
	r.hook = &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(r.receive)}}
	r.hook.Start()
	r.t.Cleanup(r.hook.Close)
	r.site.start(r.site.nodes[0], v)
	r.site.awaitReady()
}

func (r *receivers) stop() {
	r.hook.Close()
	r.site.stop(syscall.SIGTERM, r.site.nodes[0])
}

func (r *receivers) receive(w http.ResponseWriter, req *http.Request) {
	if auth := req.Header.Get("Authorization"); req.URL.Path != hookPath || auth != "Bearer "+hookToken {
		r.t.Errorf("the webhook was called at %s with the authorization %q", req.URL, auth)
	}
	var message struct {
		Records []struct {
			EventName string
			S3        struct {
				Object struct{ Key, VersionID string }
			}
		}
	}
	if err := json.NewDecoder(req.Body).Decode(&message); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	for _, record := range message.Records {
		r.events.Store(event{record.EventName, record.S3.Object.Key, record.S3.Object.VersionID}, true)
	}
}

// subscribe creates sourceBucket with a rule for each receiver. It waits for the first walk, so
// that only the change log can lead to later copies.
func (r *receivers) subscribe(m manifest, via *node) {
	t, ctx := r.t, r.t.Context()
	site, err := via.admin.AddTarget(ctx, "site", admin.TargetRequest{Kind: "s3", URL: r.siteURL,
		Key: &admin.TargetKey{AccessKey: accessKey, SecretKey: secretKey}})
	must.Succeed(t, err)
	hook, err := via.admin.AddTarget(ctx, "hook", admin.TargetRequest{Kind: "webhook", URL: r.hook.URL + hookPath,
		Key: &admin.TargetKey{Token: hookToken}})
	must.Succeed(t, err)
	r.siteARN, r.hookARN = site.ARN, hook.ARN
	must.Succeed(t, m.writer(t, via, sourceBucket).enableVersioning())
	r.setRules(m, via)
}

// setRules sets the rules that subscribe describes. The caller of via becomes their author.
func (r *receivers) setRules(m manifest, via *node) {
	t, ctx := r.t, r.t.Context()
	w := m.writer(t, via, sourceBucket)
	rule := types.ReplicationRule{Status: types.ReplicationRuleStatusEnabled, Priority: new(int32(1)),
		Filter:                  &types.ReplicationRuleFilter{Prefix: new("")},
		DeleteMarkerReplication: &types.DeleteMarkerReplication{Status: types.DeleteMarkerReplicationStatusEnabled},
		Destination:             &types.Destination{Bucket: new("arn:aws:s3:::" + sourceBucket)}}
	_, err := w.s3.PutBucketReplication(ctx, &s3.PutBucketReplicationInput{Bucket: w.bucket,
		ReplicationConfiguration: &types.ReplicationConfiguration{Role: &r.siteARN, Rules: []types.ReplicationRule{rule}}})
	must.Succeed(t, err)
	queue := types.QueueConfiguration{QueueArn: &r.hookARN, Events: []types.Event{"s3:ObjectCreated:*", "s3:ObjectRemoved:*"}}
	_, err = w.s3.PutBucketNotificationConfiguration(ctx, &s3.PutBucketNotificationConfigurationInput{Bucket: w.bucket,
		NotificationConfiguration: &types.NotificationConfiguration{QueueConfigurations: []types.QueueConfiguration{queue}}})
	must.Succeed(t, err)
	via.awaitCopies(t)
}

func (n *node) awaitCopies(t *testing.T) {
	t.Helper()
	n.expectOutput(t, "has arrived", "replication", "wait", sourceBucket)
}

// addBacklog writes versions and a delete marker to sourceBucket.
func (f *backlog) addBacklog(w writer, prefix string) {
	changed, deleted := prefix+"changed", prefix+"deleted"
	put := func(key string, size int) {
		w.put(key, size)
		f.Events = append(f.Events, event{"ObjectCreated:Put", key, w.currentVersion(key)})
	}
	put(changed, inlineSize)
	put(changed, segmentSize)
	put(deleted, 100)
	w.delete(deleted)
	out, err := w.s3.ListObjectVersions(w.t.Context(), &s3.ListObjectVersionsInput{Bucket: w.bucket, Prefix: &deleted})
	must.Succeed(w.t, err)
	f.Events = append(f.Events, event{"ObjectRemoved:DeleteMarkerCreated", deleted, *out.DeleteMarkers[0].VersionId})
}

// awaitBacklogs waits until both backlogs meet a condition, and have neither lost nor failed anything.
func (c *testCluster) awaitBacklogs(what string, met func(admin.Backlog) bool) {
	c.t.Helper()
	c.poll(what, func() error {
		list, err := c.running()[0].admin.Backlogs(c.t.Context(), admin.BacklogQuery{})
		if err != nil {
			return err
		}
		ok := len(list.Backlogs) == 2
		for _, b := range list.Backlogs {
			ok = ok && met(b) && b.Missed == 0 && b.Failed == 0
		}
		if !ok {
			return fmt.Errorf("the backlogs are %+v", list)
		}
		return nil
	})
}

func (c *testCluster) awaitUndelivered(f backlog) {
	c.t.Helper()
	c.awaitBacklogs("the whole backlog", func(b admin.Backlog) bool { return b.Pending >= uint64(len(f.Events)) })
}

// awaitDelivered waits until the backlogs are empty, and checks what the receivers have.
func (c *testCluster) awaitDelivered(m manifest, f backlog, r *receivers) {
	t, site := c.t, r.site.nodes[0]
	t.Helper()
	c.running()[0].awaitCopies(t)
	c.awaitBacklogs("the delivery", func(b admin.Backlog) bool { return b.Pending == 0 })
	for _, e := range f.Events {
		if _, ok := r.events.Load(e); !ok {
			t.Errorf("the webhook did not receive %+v", e)
		}
	}
	wantJSON(t, "the copied versions", history(t, site), history(t, c.running()[0]))
	copies := writer{t, site.s3, new(sourceBucket), newContents()}
	for key, o := range m[sourceBucket].Objects {
		copies.record(key, o.SHA256) // a copy has further headers
		must.Succeed(t, copies.Objects[key].verify(t, site, sourceBucket, key))
	}
}

// history lists the versions and delete markers of sourceBucket, without their IDs, which differ by site.
func history(t *testing.T, via *node) (lines []string) {
	out, err := via.s3.ListObjectVersions(t.Context(), &s3.ListObjectVersionsInput{Bucket: new(sourceBucket)})
	must.Succeed(t, err)
	for _, v := range out.Versions {
		lines = append(lines, fmt.Sprintln(*v.Key, *v.Size, *v.ETag, v.LastModified))
	}
	for _, marker := range out.DeleteMarkers {
		lines = append(lines, fmt.Sprintln(*marker.Key, "deleted", marker.LastModified))
	}
	return lines
}
