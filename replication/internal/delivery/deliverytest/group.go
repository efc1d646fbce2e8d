// Package deliverytest runs a delivery.Scanner on the real metadata state machine, without Raft, in
// a testing/synctest bubble.
package deliverytest

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object/objecttest"
	"objstore/replication/internal/delivery"
)

// Group is a metadata group and the scanner of its leader.
type Group struct {
	*testing.T
	Source  *objecttest.Source
	Router  *objecttest.Router
	Scanner *delivery.Scanner
	term    atomic.Uint64
	revoked sync.Map
}

// New returns a group without a scanner.
func New(t *testing.T) *Group {
	g := &Group{T: t, Source: objecttest.NewSource(erasure.Profile{K: 1}, 1)}
	g.Source.Edit(func(v *cluster.View) { v.Targets = map[string]*cluster.Target{} })
	g.Router = objecttest.NewRouter(g.Source)
	return g
}

// Start completes cfg, and runs a scanner as the leader of term 1 until the test ends.
func (g *Group) Start(cfg delivery.Config) {
	cfg.Router = g.Router
	cfg.View = g.Source.View
	cfg.Log = slog.New(slog.DiscardHandler)
	cfg.Leads = func() []delivery.Leadership {
		if term := g.term.Load(); term != 0 {
			return []delivery.Leadership{{Group: 1, Term: term, Ask: g.ask}}
		}
		return nil
	}
	cfg.NewCheck = func() delivery.Check { return g.check }
	g.Scanner = delivery.New(cfg)
	g.Router.OnLogChanged(g.Scanner.LogChanged)
	var running sync.WaitGroup
	running.Go(func() { g.Scanner.Run(g.Context()) })
	g.Cleanup(running.Wait)
	g.Lead(1)
}

func (g *Group) check(_ context.Context, sub *delivery.Subscription) error {
	if revoked, _ := g.revoked.Load(sub.Subscriber.Author); revoked == true {
		return oerr.Errorf("test", oerr.PermissionDenied, "%s has no grant", sub.Subscriber.Author)
	}
	return nil
}

func (g *Group) ask(q *metadata.Query) (*metadata.Answer, error) {
	return g.Router.GroupQuery(context.Background(), 1, q)
}

// Lead makes the node the leader of a term, or a follower for term 0.
func (g *Group) Lead(term uint64) {
	g.term.Store(term)
	g.Scanner.Wake()
	synctest.Wait()
}

// Pass lets simulated time pass, and waits until all goroutines are blocked.
func (g *Group) Pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// Edit changes the cluster's view.
func (g *Group) Edit(f func(*cluster.View)) {
	g.Source.Edit(f)
	g.Scanner.Wake()
}

// Revoke takes a user's grants away, or gives them back.
func (g *Group) Revoke(user string, revoked bool) {
	g.revoked.Store(user, revoked)
	g.Edit(func(*cluster.View) {})
}

// Expire is Revoke without a change of the view, as by a policy's condition on the time.
func (g *Group) Expire(user string, expired bool) { g.revoked.Store(user, expired) }

// SetTarget adds or changes a target.
func (g *Group) SetTarget(name string, change func(*cluster.Target)) {
	g.Edit(func(v *cluster.View) {
		t := cluster.Target{Name: name, Kind: arn.S3, Incarnation: ident.New()}
		if old := v.Targets[name]; old != nil {
			t = *old
		}
		change(&t)
		t.Revision, v.Targets = ident.New(), maps.Clone(v.Targets)
		v.Targets[name] = &t
	})
}

// Bucket is a span of the group.
type Bucket struct {
	ID ident.ID
	g  *Group
}

// NewBucket creates a span.
func (g *Group) NewBucket() Bucket {
	b := Bucket{ident.New(), g}
	b.Do(&metadata.Command{Op: metadata.OpCreateSpan, Span: &metadata.Span{Bucket: b.ID, Generation: 1}})
	return b
}

// Do applies a command, which must succeed.
func (b Bucket) Do(cmd *metadata.Command) metadata.Result {
	res, err := b.g.Router.CommandByID(context.Background(), b.ID, cmd)
	if err != nil {
		b.g.Fatalf("op %d: %v", cmd.Op, err)
	}
	return res
}

// Ask makes a query, which must succeed.
func (b Bucket) Ask(q *metadata.Query) *metadata.Answer {
	a, err := b.g.Router.QueryByID(context.Background(), b.ID, q)
	if err != nil {
		b.g.Fatalf("query %d: %v", q.Op, err)
	}
	return a
}

// Put writes an empty object.
func (b Bucket) Put(key string) metadata.VersionID {
	v := &metadata.Version{Key: key, ID: ident.New(), Inline: true, ETag: "d41d8cd98f00b204e9800998ecf8427e"}
	res := b.Do(&metadata.Command{Op: metadata.OpPut, Key: key, Version: v})
	v.Seq, v.Versioned = res.Seq, res.Versioned
	return v.VersionID()
}

// Log returns the state of the bucket's change log.
func (b Bucket) Log() *metadata.LogState {
	return &b.Ask(&metadata.Query{Op: metadata.QueryLog}).Logs[0]
}

// Fact returns the facts of one of the bucket's subscribers.
func (b Bucket) Fact() delivery.Fact {
	for _, f := range b.g.Scanner.Facts() {
		if f.Bucket == b.ID {
			return f
		}
	}
	return delivery.Fact{}
}

// Expect fails the test unless got equals want.
func Expect[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: %v, expected %v", what, got, want)
	}
}

// Between fails the test unless low <= got <= high.
func Between[T ~int | ~int64 | ~uint64](t testing.TB, what string, got, low, high T) {
	t.Helper()
	if got < low || got > high {
		t.Fatalf("%s: %v, expected %v to %v", what, got, low, high)
	}
}
