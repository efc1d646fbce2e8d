package objecttest

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host/hosttest"
)

// Router is one metadata group without Raft: the real apply and the real queries over rows in memory. Every command and
// every answer goes through its encoding. It is safe for use by several goroutines.
type Router struct {
	// CommandDelay and QueryDelay are how long a command and a query take, in nanoseconds.
	CommandDelay, QueryDelay atomic.Int64
	// Commands and Queries count what was asked.
	Commands, Queries atomic.Int64
	// Ahead is how far the leader's clock is, in nanoseconds.
	Ahead atomic.Int64

	source  *Source
	before  atomic.Pointer[func(*metadata.Command) error]
	after   atomic.Pointer[func(*metadata.Command) error]
	queried atomic.Pointer[func(*metadata.Query)]
	mu      sync.Mutex
	rows    *hosttest.Rows
	m       *metadata.Machine
	index   uint64
}

// NewRouter routes by s, and has a span for its bucket.
func NewRouter(s *Source) *Router {
	r := &Router{source: s, m: metadata.NewMachine(), rows: hosttest.NewRows()}
	bucket := s.View().Buckets[Bucket].ID
	if _, err := r.CommandByID(context.Background(), bucket, &metadata.Command{Op: metadata.OpCreateSpan, Span: &metadata.Span{Bucket: bucket, Generation: 1}}); err != nil {
		panic(err)
	}
	return r
}

// OnCommand has f called before each command is applied; its error stops the command.
func (r *Router) OnCommand(f func(*metadata.Command) error) { r.before.Store(&f) }

// AfterCommand has f called after each command was applied; its error is what the caller gets.
func (r *Router) AfterCommand(f func(*metadata.Command) error) { r.after.Store(&f) }

// AfterQuery has f called when the answer is made and not given yet.
func (r *Router) AfterQuery(f func(*metadata.Query)) { r.queried.Store(&f) }

// OnLogChanged sets metadata.Machine.OnLogChanged. Any query that f causes sees the change.
func (r *Router) OnLogChanged(f func(ident.Group, ident.ID)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.m.OnLogChanged = f
}

// Rows returns a copy of the group's rows.
func (r *Router) Rows() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rows.Dump()
}

// Command runs cmd in the group of a bucket's span.
func (r *Router) Command(ctx context.Context, bucket string, cmd *metadata.Command) (metadata.Result, error) {
	id, err := r.bucket(bucket)
	if err != nil {
		return metadata.Result{}, err
	}
	return r.CommandByID(ctx, id, cmd)
}

func (r *Router) bucket(name string) (ident.ID, error) {
	b := r.source.View().Buckets[name]
	if b == nil {
		return ident.ID{}, oerr.Errorf("objecttest.route", oerr.NoSuchBucket, "no bucket %q", name)
	}
	return b.ID, nil
}

// CommandByID is Command for a bucket's id.
func (r *Router) CommandByID(ctx context.Context, bucket ident.ID, cmd *metadata.Command) (metadata.Result, error) {
	cmd.Bucket, cmd.Generation = bucket, 1
	return r.GroupCommand(ctx, 1, cmd)
}

// GroupCommand applies cmd.
func (r *Router) GroupCommand(ctx context.Context, _ ident.Group, cmd *metadata.Command) (metadata.Result, error) {
	const op = "objecttest.command"
	r.Commands.Add(1)
	cmd.RequestID = ident.New()
	if err := wait(ctx, r.CommandDelay.Load()); err != nil {
		return metadata.Result{}, oerr.E(op, oerr.Unavailable, err)
	}
	if err := cmd.Validate(); err != nil {
		return metadata.Result{}, err
	}
	if err := call(&r.before, cmd); err != nil {
		return metadata.Result{}, err
	}
	r.mu.Lock()
	r.index++
	out, err := r.m.Apply(r.rows, 1, r.index, r.m.Stamp(cmd.Append(nil), time.Now().Add(time.Duration(r.Ahead.Load())).UnixMilli()))
	r.mu.Unlock()
	if err != nil {
		return metadata.Result{}, err
	}
	if err := call(&r.after, cmd); err != nil {
		return metadata.Result{}, err
	}
	res, err := metadata.DecodeResult(out)
	if err != nil {
		return metadata.Result{}, err
	}
	if res.Code != 0 {
		return *res, oerr.Errorf(op, oerr.Kind(res.Code-1), "%s", res.Detail)
	}
	return *res, nil
}

func call(hook *atomic.Pointer[func(*metadata.Command) error], cmd *metadata.Command) error {
	if f := hook.Load(); f != nil {
		return (*f)(cmd)
	}
	return nil
}

func wait(ctx context.Context, ns int64) error {
	if ns != 0 {
		retry.Pause(ctx, time.Duration(ns))
	}
	return ctx.Err()
}

// Query asks the group of a bucket's span.
func (r *Router) Query(ctx context.Context, bucket string, q *metadata.Query) (*metadata.Answer, error) {
	id, err := r.bucket(bucket)
	if err != nil {
		return nil, err
	}
	return r.QueryByID(ctx, id, q)
}

// QueryByID is Query for a bucket's id.
func (r *Router) QueryByID(ctx context.Context, bucket ident.ID, q *metadata.Query) (*metadata.Answer, error) {
	q.Bucket, q.Generation = bucket, 1
	return r.GroupQuery(ctx, 1, q)
}

// GroupQuery answers q.
func (r *Router) GroupQuery(ctx context.Context, _ ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	r.Queries.Add(1)
	if err := wait(ctx, r.QueryDelay.Load()); err != nil {
		return nil, oerr.E("objecttest.query", oerr.Unavailable, err)
	}
	raw, err := r.ask(q)
	if f := r.queried.Load(); f != nil {
		(*f)(q)
	}
	if err != nil {
		return nil, err
	}
	return metadata.DecodeAnswer(raw)
}

func (r *Router) ask(q *metadata.Query) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a, err := metadata.Ask(r.rows, q)
	if err != nil {
		return nil, err
	}
	return a.Append(nil), nil
}
