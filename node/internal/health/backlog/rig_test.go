package backlog

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host/hosttest"
	"objstore/replication"
)

// rig has two groups of the real state machine, in simulated time. Node 1 hangs, node 2 is the one
// that is asked, and node 3 leads both groups. The test plays the part of the delivery.
type rig struct {
	labelsByName bool
	*Service
	t      *testing.T
	leader *Service
	v      *cluster.View
	leads  []ident.Group
	facts  []replication.Fact
	silent ident.Group

	mu      sync.Mutex
	rows    map[ident.Group]*hosttest.Rows
	index   uint64
	queries int

	destination atomic.Pointer[destination]
	questions   atomic.Int64
}

func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		group := &cluster.Group{Replicas: []cluster.Replica{{Node: 1}, {Node: 2}, {Node: 3}}}
		r := &rig{t: t, leads: []ident.Group{1, 2}, rows: map[ident.Group]*hosttest.Rows{1: hosttest.NewRows(), 2: hosttest.NewRows()},
			v: &cluster.View{Format: format.Newest, Groups: map[ident.Group]*cluster.Group{0: group, 1: group, 2: group},
				Buckets: map[string]*cluster.Bucket{}, ByID: map[ident.ID]*cluster.Bucket{},
				Targets: map[string]*cluster.Target{"dr": {Incarnation: ident.New()}, "hook": {}, "bus": {}}}}
		r.answer(nil)
		r.Service = New(Deps{r, r, r, func() []ident.Group { return nil }, func() []replication.Fact { return nil }, r.verify, r.bucketLabel})
		r.leader = New(Deps{r, r, r, func() []ident.Group { return r.leads }, func() []replication.Fact { return r.facts }, r.verify, r.bucketLabel})
		test(r)
	})
}

func (r *rig) View() *cluster.View                         { return r.v }
func (r *rig) Sync(context.Context) (*cluster.View, error) { return r.v, nil }
func (r *rig) Send(ident.Node, wire.Method, []byte) bool   { return false }

func (r *rig) Call(ctx context.Context, node ident.Node, _ wire.Method, req []byte) ([]byte, error) {
	if node == 1 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return map[ident.Node]*Service{2: r.Service, 3: r.leader}[node].Handle(ctx, wire.Peer{}, req)
}

func (r *rig) GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	if g == r.silent {
		<-ctx.Done()
		return nil, oerr.E("test", oerr.Unavailable, ctx.Err())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queries++
	return metadata.Ask(r.rows[g], q)
}

func (r *rig) GroupCommand(_ context.Context, g ident.Group, cmd *metadata.Command) (metadata.Result, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	cmd.RequestID, cmd.Now = ident.New(), time.Now().UnixMilli()
	r.index++
	raw, err := metadata.NewMachine().Apply(r.rows[g], g, r.index, cmd.Append(nil))
	r.check(err)
	res, err := metadata.DecodeResult(raw)
	r.check(err)
	if res.Code != 0 {
		return *res, oerr.Errorf("test", oerr.Kind(res.Code-1), "%s", res.Detail)
	}
	return *res, nil
}

// elapse lets simulated time pass.
func (r *rig) elapse(d time.Duration) { time.Sleep(d) }

func (r *rig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) refused(err error, kind oerr.Kind, text string) {
	r.t.Helper()
	if !oerr.Is(err, kind) || !strings.Contains(err.Error(), text) {
		r.t.Errorf("got %v, want %s with %q", err, kind, text)
	}
}

func (r *rig) apply(bucket string, cmd metadata.Command) metadata.Result {
	r.t.Helper()
	b := r.v.Buckets[bucket]
	cmd.Bucket, cmd.Generation = b.ID, 1
	res, err := r.GroupCommand(r.t.Context(), b.Spans[0].Group, &cmd)
	r.check(err)
	return res
}

// create makes a bucket that sends its events to some targets.
func (r *rig) create(name string, g ident.Group, targets ...string) {
	b := &cluster.Bucket{ID: ident.New(), Name: name, State: cluster.BucketActive, Spans: []cluster.SpanRef{{Group: g, Generation: 1}}}
	r.v.Buckets[name], r.v.ByID[b.ID] = b, b
	r.apply(name, metadata.Command{Op: metadata.OpCreateSpan, Span: &metadata.Span{Bucket: b.ID, Generation: 1}})
	log := metadata.LogCommand{BucketName: name}
	for _, target := range targets {
		log.Subscribers = append(log.Subscribers, metadata.Subscriber{Name: target, Target: target, Author: "root"})
	}
	r.apply(name, metadata.Command{Op: metadata.OpSetNotifications, Log: log})
}

// remove deletes a bucket whose only key is "k".
func (r *rig) remove(name string) {
	r.apply(name, metadata.Command{Op: metadata.OpDelete, Key: "k"})
	r.apply(name, metadata.Command{Op: metadata.OpSealSpan})
	r.apply(name, metadata.Command{Op: metadata.OpDropSpan})
	delete(r.v.ByID, r.v.Buckets[name].ID)
	delete(r.v.Buckets, name)
}

func (r *rig) put(bucket string) metadata.VersionID {
	res := r.apply(bucket, metadata.Command{Op: metadata.OpPut, Key: "k", Version: &metadata.Version{ID: ident.New()}})
	return res.VersionID()
}

func (r *rig) overflow(bucket string) {
	r.apply(bucket, metadata.Command{Op: metadata.OpTrimLog, Log: metadata.LogCommand{KeepBytes: 1}})
}

func (r *rig) fail(bucket, target string) {
	b := r.v.Buckets[bucket]
	r.facts = append(r.facts, replication.Fact{Group: b.Spans[0].Group, Bucket: b.ID, Kind: metadata.SubscriberNotification,
		Subscriber: target, Target: target, LastError: "refused", ErrorTime: time.Now(), FailingSince: time.Now(), Errors: 3})
}

func (r *rig) list(q admin.BacklogQuery) admin.BacklogList {
	r.t.Helper()
	list, err := r.Backlogs(r.t.Context(), q)
	r.check(err)
	return list
}

// expect compares each backlog's bucket, target, state, and pending and missed changes.
func (r *rig) expect(q admin.BacklogQuery, want string) {
	r.t.Helper()
	var rows []string
	list := r.list(q)
	for _, b := range list.Backlogs {
		rows = append(rows, fmt.Sprintf("%s %s %s %d %d", b.From(), b.Target, b.State, b.Pending, b.Missed))
	}
	for _, g := range list.Unanswered {
		rows = append(rows, fmt.Sprint("unknown ", g.Group))
	}
	if got := strings.Join(rows, "; "); got != want {
		r.t.Errorf("got %q, want %q", got, want)
	}
}

func (r *rig) bucketLabel(id, name string) string {
	if r.labelsByName {
		return name
	}
	return id
}
