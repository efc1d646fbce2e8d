package events

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"objstore/admin"
	"objstore/bucket/event"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// received is an event that a target has acknowledged.
type received struct {
	event.Record
	id, key string // the key is decoded
}

// decodeEvent returns false for a test message.
func (r *rig) decodeEvent(id string, m event.Message) (received, bool) {
	if len(m.Records) != 1 {
		return received{}, false
	}
	key, err := url.QueryUnescape(m.Records[0].S3.Object.Key)
	if err != nil {
		r.Error(err)
	}
	return received{m.Records[0], id, key}, true
}

// summaries returns "NAME KEY" for each event, in the order of the sequencers.
func summaries(events []received) (lines []string) {
	for _, e := range slices.SortedFunc(slices.Values(events), func(a, b received) int {
		return strings.Compare(a.S3.Object.Sequencer, b.S3.Object.Sequencer)
	}) {
		lines = append(lines, e.EventName+" "+e.key)
	}
	return lines
}

func (r *rig) wantEvents(events []received, want ...string) {
	r.Helper()
	if got := summaries(events); !slices.Equal(got, want) {
		r.Fatalf("got the events\n%q, want\n%q", got, want)
	}
}

// receiver is a webhook that drops repeated IDs, and checks that each key's sequencer rises.
type receiver struct {
	arn     string
	down    atomic.Bool // it answers 503
	refused atomic.Int64

	mu     sync.Mutex
	events []received
}

// invalidKey is refused by every receiver.
const invalidKey = "invalid"

func (r *rig) addWebhook(name string, flags ...string) *receiver {
	h := new(receiver)
	seen := map[string]string{}
	last := map[string]string{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.URL.Path != "/"+name { // for an earlier receiver that had this port
			http.NotFound(w, q)
			return
		}
		var m event.Message
		if json.NewDecoder(q.Body).Decode(&m) != nil || h.down.Load() { // a killed node sends half a body
			h.refused.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		e, ok := r.decodeEvent(q.Header.Get("X-Objstore-Event-Id"), m)
		h.mu.Lock()
		defer h.mu.Unlock()
		switch sequencer := e.S3.Object.Sequencer; {
		case !ok || seen[e.id] == sequencer:
		case e.key == invalidKey:
			w.WriteHeader(http.StatusUnprocessableEntity)
		case seen[e.id] != "" || sequencer <= last[e.key]:
			r.Errorf("%+v reuses an ID, or follows the sequencer %s", e, last[e.key])
		default:
			h.events = append(h.events, e)
			seen[e.id] = sequencer
			last[e.key] = sequencer
		}
	}))
	r.Cleanup(s.Close)
	h.arn = r.addTarget(name, append(flags, "--webhook", s.URL+"/"+name)...)
	return h
}

func (h *receiver) all() []received {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.events)
}

func (r *rig) awaitEvents(h *receiver, count int) {
	r.Helper()
	testwait.Await(r, "events", func() error { return atLeast(len(h.all()), count) })
}

func atLeast[T int | int64](got, want T) error {
	if got < want {
		return fmt.Errorf("%d of %d", got, want)
	}
	return nil
}

func (r *rig) addTarget(name string, flags ...string) string {
	r.Helper()
	var added struct{ ARN string }
	r.Check(r.tryAdmin(&added, append([]string{"target", "add", name}, flags...)...))
	return added.ARN
}

// startBroker starts nats-server with a stream for the subjects objects.*.
func (r *rig) startBroker() *testcluster.NATS {
	n := testcluster.NewNATS(r.T)
	n.Start(r.T, n.JetStream())
	r.published(n)
	return n
}

// published returns the stream's messages by subject. It creates the stream if that is missing.
func (r *rig) published(n *testcluster.NATS) map[string][]received {
	ctx, cancel := context.WithTimeout(r.Context(), patience.Limit)
	defer cancel()
	conn, err := nats.Connect(n.URL, nats.Timeout(patience.Limit))
	r.Check(err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	r.Check(err)
	stream, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "OBJECTS", Subjects: []string{"objects.*"}, Duplicates: 10 * patience.Limit})
	r.Check(err)
	events := map[string][]received{}
	for i := range stream.CachedInfo().State.LastSeq {
		raw, err := stream.GetMsg(ctx, i+1)
		r.Check(err)
		var m event.Message
		r.Check(json.Unmarshal(raw.Data, &m))
		e, _ := r.decodeEvent(raw.Header.Get(jetstream.MsgIDHeader), m)
		events[raw.Subject] = append(events[raw.Subject], e)
	}
	return events
}

// newBucket creates a bucket that sends all its events to the targets.
func (r *rig) newBucket(bucket string, arns ...string) {
	r.Helper()
	r.Call(r.nodes[0], http.MethodPut, bucket, "", "")
	r.Set(r.nodes[0], bucket, "notification", rulesFor("", arns...))
}

func rulesFor(prefix string, arns ...string) (rules string) {
	for _, arn := range arns {
		rules += "<QueueConfiguration><Queue>" + arn + "</Queue><Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event>" +
			"<Event>s3:ObjectTagging:*</Event><Event>s3:LifecycleExpiration:*</Event><Filter><S3Key><FilterRule>" +
			"<Name>prefix</Name><Value>" + prefix + "</Value></FilterRule></S3Key></Filter></QueueConfiguration>"
	}
	return "<NotificationConfiguration>" + rules + "</NotificationConfiguration>"
}

// awaitBacklog waits until the status of a bucket and a target meets a condition.
func (r *rig) awaitBacklog(bucket, target string, done func(admin.Backlog) bool) (b admin.Backlog) {
	r.Helper()
	testwait.Await(r, "the backlog of "+bucket+" for "+target, func() error {
		var list admin.BacklogList
		if err := r.tryAdmin(&list, "notification", "status", bucket); err != nil {
			return err
		}
		for _, b = range list.Backlogs {
			if b.Target == target && !b.BucketDeleted && done(b) {
				return nil
			}
		}
		return fmt.Errorf("%+v", list)
	})
	return b
}

func current(b admin.Backlog) bool { return b.State == admin.BacklogCurrent }
func drained(b admin.Backlog) bool { return b.Pending == 0 }

func failsWith(text string) func(admin.Backlog) bool {
	return func(b admin.Backlog) bool { return b.Pending > 0 && strings.Contains(b.LastError, text) }
}
