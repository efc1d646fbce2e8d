package replicator

import (
	"cmp"
	"context"
	"net/http"
	"sync"

	"objstore/cluster"
	"objstore/copier"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
	"objstore/replication/internal/target"
)

// Deps is what a Service needs.
type Deps struct {
	Region  string
	Source  cluster.Source
	Targets func(name string) (target.Endpoint, error)
	S3      func() http.Handler // the node's own; called only once it exists
	Query   func(ctx context.Context, bucket string, q *metadata.Query) (*metadata.Answer, error)
}

// keyCopier is the part of copier.Replicator that a consumer uses.
type keyCopier interface {
	Sync(context.Context, copier.Request) (copier.Result, error)
	Absent(ctx context.Context, sortedKeys []string) ([]bool, error)
	Identity(context.Context) (string, error)
	Served(ctx context.Context, prefix, after string) (keys []string, more bool, err error)
	AbortStaleUploads(context.Context) error
	Close()
}

// Service replicates the buckets of the groups that this node leads.
type Service struct {
	deps      Deps
	newCopier func(copier.Config) (keyCopier, error)
	mu        struct {
		sync.Mutex
		destinations map[string]*destination // in use, by target
	}
}

// New returns a Service. It starts nothing.
func New(deps Deps) *Service {
	s := &Service{deps: deps, newCopier: func(cfg copier.Config) (keyCopier, error) { return copier.NewReplicator(cfg) }}
	s.mu.destinations = map[string]*destination{}
	return s
}

// Open is the delivery.Opener of replication.
func (s *Service) Open(ctx context.Context, sub delivery.Subscription) (delivery.Consumer, error) {
	state, err := readState(&sub)
	if err != nil {
		return nil, err
	}
	view := s.deps.Source.View()
	switch {
	case state.Rule.Target != sub.Subscriber.Target || state.Rule.Author != sub.Subscriber.Author:
		return nil, delivery.ErrRestart
	case state.Rule.Incarnation != sub.Target.Incarnation:
		return nil, s.retarget(ctx, &sub, state)
	case state.Destination == "": // apply records rollbacks from then on
		_, err := sub.Commit(ctx, identifyCommand(state, ""))
		return nil, cmp.Or(err, delivery.ErrRestart)
	case state.Stopped(view.RecoveryTime()):
		return nil, delivery.ErrIdle
	case sub.Subscriber.OldestTime == 0 && !state.Walk.Active() && state.Retries == 0:
		return nil, delivery.ErrIdle
	}
	dest, err := s.acquire(sub.Target)
	if err != nil {
		return nil, err
	}
	keys, err := s.newCopier(dest.copierConfig(&sub, view, s.source(&sub, state, dest), state.Rule.Bucket))
	if err != nil {
		s.release(dest)
		return nil, err
	}
	return newConsumer(s, sub, state, dest, keys), nil
}

// retarget starts afresh for a target that has a new address. It never returns nil.
func (s *Service) retarget(ctx context.Context, sub *delivery.Subscription, state *metadata.ReplicationState) error {
	view, err := s.deps.Source.Sync(ctx) // the rule may be newer than this node's view
	if err != nil {
		return err
	}
	t, err := view.Target(state.Rule.Target)
	if err == nil && t.Incarnation != state.Rule.Incarnation {
		_, err = sub.Commit(ctx, &metadata.Command{Op: metadata.OpControlReplication, Replication: &metadata.ReplicationCommand{
			Action: metadata.RetargetReplication, Incarnation: t.Incarnation, Progress: metadata.ReplicationProgress{Revision: state.Revision}}})
	}
	if err != nil {
		return err
	}
	return delivery.ErrRestart
}

// ask makes one of replication's queries. The error is delivery.ErrRestart if the rule is gone.
func ask(sub *delivery.Subscription, q *metadata.Query) (*metadata.Answer, error) {
	a, err := sub.Ask(q)
	if err == nil && a.Replication == nil {
		return nil, delivery.ErrRestart
	}
	return a, err
}

// readState returns the state's stored fields. QueryReplication would also read every retry row.
func readState(sub *delivery.Subscription) (*metadata.ReplicationState, error) {
	a, err := ask(sub, &metadata.Query{Op: metadata.QueryRetries, Max: 1})
	if err != nil {
		return nil, err
	}
	return &a.Replication.State, nil
}
