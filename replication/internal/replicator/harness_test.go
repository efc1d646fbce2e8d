package replicator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/copier"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
	dt "objstore/replication/internal/delivery/deliverytest"
	"objstore/replication/internal/target"
)

var (
	errRefused = errors.New("access denied")
	errReset   = fmt.Errorf("%w: connection reset by a proxy", copier.ErrUnavailable) // see copier.Result.Answered
)

// behavior decides how a copy ends. send passes bytes through the target's rate.
type behavior func(ctx context.Context, key string, send func(int) error) error

// rig is one bucket on the real scanner and state machine. Its copier is a model that keeps just
// the real one's promises: it copies the versions that exist when it starts, and updates tags only
// if the request asks for that. The tests in e2e/replication use the real one.
type rig struct {
	*dt.Group
	dt.Bucket
	behavior atomic.Pointer[behavior]
	aborts   atomic.Int64

	mu       sync.Mutex
	copies   map[copyID]string // their tags
	requests []copier.Request
	identity string
	strays   []string // sorted keys that the destination lists
}

type copyID struct {
	address string
	version metadata.VersionID
}

func test(t *testing.T, f func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Group: dt.New(t), copies: map[copyID]string{}, identity: "first"}
		r.fail("", nil)
		s := New(Deps{Source: r.Source, S3: http.NotFoundHandler, Targets: r.endpoint})
		s.newCopier = func(cfg copier.Config) (keyCopier, error) { return &modelCopier{rig: r, cfg: cfg}, nil }
		r.Start(delivery.Config{Consumers: map[metadata.SubscriberKind]delivery.Opener{metadata.SubscriberReplication: s.Open}})
		r.moveTarget()
		r.Bucket = r.NewBucket()
		r.Do(&metadata.Command{Op: metadata.OpConfigure, Setting: metadata.SetVersioning, Settings: metadata.BucketSettings{Versioning: metadata.VersioningEnabled}})
		f(r)
	})
}

func (r *rig) target() *cluster.Target { return r.Source.View().Targets["dr"] }

func (r *rig) moveTarget() {
	r.SetTarget("dr", func(t *cluster.Target) { t.Incarnation, t.URL = ident.New(), ident.New().String() })
}

func (r *rig) endpoint(string) (target.Endpoint, error) {
	t := r.target()
	return target.Endpoint{Name: t.Name, Kind: t.Kind, URL: t.URL, Revision: t.Revision, BytesPerSec: t.BytesPerSec}, nil
}

func (r *rig) behave(b behavior) { r.behavior.Store(&b) }

// fail makes the keys with a prefix fail, and all others succeed.
func (r *rig) fail(prefix string, err error) {
	r.behave(func(_ context.Context, key string, _ func(int) error) error {
		if strings.HasPrefix(key, prefix) {
			return err
		}
		return nil
	})
}

// sendFor keeps sending for a number of seconds.
func sendFor(ctx context.Context, seconds int, send func(int) error) (err error) {
	for ; seconds > 0 && err == nil && retry.Pause(ctx, time.Second); seconds-- {
		err = send(1)
	}
	return err
}

func (r *rig) setRule(prefix string) { r.setFilters(metadata.ReplicationFilter{Prefix: prefix}) }

func (r *rig) setFilters(filters ...metadata.ReplicationFilter) {
	r.Do(&metadata.Command{Op: metadata.OpSetReplication, Replication: &metadata.ReplicationCommand{Rule: &metadata.ReplicationRule{
		Target: "dr", Incarnation: r.target().Incarnation, Bucket: "copy", Author: "ann", Filters: filters}}})
}

func (r *rig) control(action metadata.ReplicationAction) {
	r.Do(&metadata.Command{Op: metadata.OpControlReplication,
		Replication: &metadata.ReplicationCommand{Action: action, Recovery: r.Source.View().RecoveryTime()}})
}

func (r *rig) fill(prefix string, n int) {
	for i := range n {
		r.Put(fmt.Sprintf("%s%05d", prefix, i))
	}
}

func (r *rig) tag(key string, v metadata.VersionID, origin metadata.Origin) {
	r.Do(&metadata.Command{Op: metadata.OpSetTags, Key: key, Target: v, Origin: origin, Tags: []metadata.Pair{{Name: "tag", Value: ident.New().String()}}})
}

func (r *rig) dropLog() {
	r.Do(&metadata.Command{Op: metadata.OpTrimLog, Log: metadata.LogCommand{KeepBytes: 1}})
}

func (r *rig) state() *metadata.ReplicationState {
	return &r.Ask(&metadata.Query{Op: metadata.QueryReplication}).Replication.State
}

// versions lists the versions under a prefix. No key of a test is a prefix of another.
func (r *rig) versions(prefix string) []metadata.VersionEntry {
	return r.Ask(&metadata.Query{Op: metadata.QueryVersions, Prefix: prefix, WithTags: true, Max: metadata.MaxListKeys}).Versions
}

func (r *rig) status(key string, v metadata.VersionID) metadata.ReplicationStatus {
	a := r.Ask(&metadata.Query{Op: metadata.QueryGet, Key: key, Target: v}).Replication
	if a == nil {
		return metadata.NotReplicated
	}
	return a.StatusFor(r.target().Incarnation, r.Source.View().RecoveryTime())
}

// checkCompleted fails unless each version that is reported as replicated has a copy with its tags.
func (r *rig) checkCompleted() {
	r.Helper()
	for _, v := range r.versions("") {
		if v.DeleteMarker || r.status(v.Key, v.VersionID()) != metadata.ReplicationCompleted {
			continue
		}
		r.mu.Lock()
		tags := r.copies[copyID{r.target().URL, v.VersionID()}]
		r.mu.Unlock()
		dt.Expect(r.T, "tags of the copy of "+v.Key, tags, fmt.Sprint(v.Tags))
	}
}

// arrivesIn expects an empty backlog after some time.
func (r *rig) arrivesIn(d time.Duration) {
	r.Helper()
	r.Pass(d)
	if s := r.state(); !s.Arrived(s.End) || s.Retries > 0 {
		r.Fatalf("after %v: %+v, %+v", d, s, r.Fact())
	}
	r.checkCompleted()
}

// take returns the requests since its last call.
func (r *rig) take() (requests []copier.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	requests, r.requests = r.requests, nil
	return requests
}

// takeOne expects one request.
func (r *rig) takeOne() copier.Request {
	r.Helper()
	requests := r.take()
	dt.Expect(r.T, "requests", len(requests), 1)
	return requests[0]
}

type modelCopier struct {
	*rig
	cfg  copier.Config
	busy sync.Map
}

func (c *modelCopier) Sync(ctx context.Context, q copier.Request) (result copier.Result, _ error) {
	if _, busy := c.busy.Swap(q.Key, true); busy {
		c.Errorf("key %s is copied twice at once", q.Key)
	}
	defer c.busy.Delete(q.Key)
	versions := c.versions(q.Key)
	c.mu.Lock()
	c.requests = append(c.requests, q)
	c.mu.Unlock()
	retry.Pause(ctx, 10*time.Millisecond)
	if err := errors.Join((*c.behavior.Load())(ctx, q.Key, func(n int) error { return c.cfg.Pace(ctx, n) }), ctx.Err()); err != nil {
		return copier.Result{Answered: errors.Is(err, errReset)}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, v := range versions {
		id := copyID{c.cfg.Destination.URL, v.VersionID()}
		switch {
		case v.Seq >= q.BeforeSeq:
		case q.History != nil && !slices.ContainsFunc(q.History, func(h copier.Version) bool { return h.ID == id.version.String() }):
		case strings.HasPrefix(q.Key, "sse-c"):
			result.Skipped = append(result.Skipped, copier.Skip{Version: id.version.String(), Reason: "SSE-C"})
		case c.copies[id] == "":
			result.Versions++
			fallthrough
		case q.Full || slices.Contains(slices.Concat(q.Changed, q.Relayed), id.version.String()):
			c.copies[id] = fmt.Sprint(v.Tags)
		}
	}
	return result, nil
}

func (c *modelCopier) Absent(_ context.Context, keys []string) (absent []bool, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		absent = append(absent, !slices.ContainsFunc(c.versions(key), func(v metadata.VersionEntry) bool {
			return c.copies[copyID{c.cfg.Destination.URL, v.VersionID()}] != ""
		}))
	}
	return absent, nil
}

func (c *modelCopier) AbortStaleUploads(context.Context) error {
	c.aborts.Add(1)
	return nil
}

func (c *modelCopier) Close() {}

func (c *modelCopier) Identity(context.Context) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.identity, nil
}

// Served lists two keys at a time.
func (c *modelCopier) Served(_ context.Context, prefix, after string) ([]string, bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	keys := slices.DeleteFunc(slices.Clone(c.strays), func(key string) bool { return key <= after || !strings.HasPrefix(key, prefix) })
	return keys[:min(2, len(keys))], len(keys) > 2, nil
}
