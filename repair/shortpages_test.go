package repair

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/router"
)

// shortPages is the router of every worker in these tests. It returns one row for each page, and
// puts an empty page before each page of QueryPGBlobs, the only query here that may have one.
//
// A real page holds up to 1,000 rows, so a test with a few objects would not notice a scan that
// stops after its first page. Such a scan can end a move or a retirement while data is left.
type shortPages struct {
	router.API
	full atomic.Bool
	errs sync.Map // metadata.QueryOp → the error of every such query
}

// fail makes the workers' queries of one kind fail until heal is called.
func (p *shortPages) fail(op metadata.QueryOp, kind oerr.Kind) {
	p.errs.Store(op, oerr.Errorf("test", kind, "the query failed"))
}

func (p *shortPages) heal() { p.errs.Clear() }

// useFull restores real page sizes, for a test of query counts, rates or batch sizes.
func (p *shortPages) useFull() { p.full.Store(true) }

func (p *shortPages) GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	if err, ok := p.errs.Load(q.Op); ok {
		return nil, err.(error)
	}
	short := p.shorten(q)
	// The mover compares cursors. With this suffix, a cursor still sorts before the next blob ID.
	afterEmpty := strings.Repeat("\x00", len(ident.ID{})+1)
	short.After = strings.TrimSuffix(q.After, afterEmpty)
	if q.Op == metadata.QueryPGBlobs && short.After == q.After && !p.full.Load() {
		return &metadata.Answer{Truncated: true, Next: q.After + afterEmpty}, ctx.Err()
	}
	return p.API.GroupQuery(ctx, g, short)
}

func (p *shortPages) QueryByID(ctx context.Context, bucket ident.ID, q *metadata.Query) (*metadata.Answer, error) {
	if err, ok := p.errs.Load(q.Op); ok {
		return nil, err.(error)
	}
	return p.API.QueryByID(ctx, bucket, p.shorten(q))
}

// shorten returns a copy of q that asks for one row. Queries without pages ignore Max.
func (p *shortPages) shorten(q *metadata.Query) *metadata.Query {
	short := *q
	if !p.full.Load() {
		short.Max = 1
	}
	return &short
}
