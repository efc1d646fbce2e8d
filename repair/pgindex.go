package repair

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata"
)

const (
	indexStepBlobs = 512 // in one command. Each costs the group's applier a lookup
	indexPause     = 3   // times the duration of a command
)

// blobsQuery returns the query for one page of the blobs in some PGs, which must be sorted. The
// answer may have blobs of other PGs too.
func blobsQuery(v *cluster.View, pgs []ident.PG, after []byte, rows int) *metadata.Query {
	return metadata.BlobsQuery(pgs, len(v.PGs), string(after), rows)
}

// selectPGs returns the sorted IDs of the PGs that f accepts.
func selectPGs(v *cluster.View, f func(*cluster.PG) bool) (pgs []ident.PG) {
	for i := range v.PGs {
		if f(&v.PGs[i]) {
			pgs = append(pgs, ident.PG(i))
		}
	}
	return pgs
}

// indexer completes the PG index of the spans in a group that this node leads. A span lacks it if
// it is older than format level 3 or comes from such a backup. Its position is in the span's row,
// so a new leader continues there.
type indexer struct {
	w     *Worker
	group ident.Group
	rest  time.Time           // no round starts before this
	open  atomic.Pointer[int] // unindexed spans at the last sweep; nil before the first
}

// unindexed returns how many spans lack a complete PG index in the groups that this node leads.
// It is unknown until each of those groups has answered.
func (w *Worker) unindexed() (spans int, known bool) {
	answered := map[ident.Group]*int{}
	w.indexers.each(func(x *indexer) { answered[x.group] = x.open.Load() })
	for _, g := range w.deps.Leads() {
		if answered[g] == nil {
			return 0, false
		}
		spans += *answered[g]
	}
	return spans, true
}

// indexRound starts a round for each group that this node leads.
func (w *Worker) indexRound(ctx context.Context) time.Duration {
	w.indexers.update(ctx, w.deps.Leads(), func(g ident.Group) *indexer { return &indexer{w: w, group: g} })
	return roundInterval
}

// round works until no span advances. New buckets start with a complete index, so it seldom looks again.
func (x *indexer) round(ctx context.Context) {
	for ctx.Err() == nil && !time.Now().Before(x.rest) {
		switch advanced, err := x.sweep(ctx); {
		case advanced:
		case err != nil:
			x.rest = time.Now().Add(idleInterval)
			if !expected(err) {
				x.w.failed(ctx, fmt.Sprint("index of group ", x.group), err)
			}
		default:
			x.rest = time.Now().Add(roundMax)
		}
	}
}

// sweep gives each unindexed span one command, so that neither a large span nor one that fails
// holds up the others. It returns the last error.
func (x *indexer) sweep(ctx context.Context) (advanced bool, failure error) {
	open := 0
	for after, more := "", true; more; {
		began := time.Now()
		a, err := x.w.groupQuery(ctx, x.group, &metadata.Query{Op: metadata.QueryUnindexed, After: after})
		if err != nil {
			return false, err
		}
		for _, sp := range a.Spans {
			if x.w.deps.Source.View().ByID[sp.Bucket] == nil {
				continue // the router could not reach it
			}
			open++
			if err := x.extend(ctx, sp); err != nil {
				failure = err
			} else {
				advanced = true
			}
			if !retry.Pause(ctx, min(max(indexPause*time.Since(began), minPageRest), maxPageRest)) {
				return false, ctx.Err()
			}
			began = time.Now()
		}
		after, more = a.Next, a.Truncated
	}
	x.open.Store(&open)
	return advanced, failure
}

func (x *indexer) extend(ctx context.Context, sp metadata.Span) error {
	c := &metadata.Command{Op: metadata.OpIndexBlobs, Key: sp.Start, Count: indexStepBlobs}
	_, err := x.w.bucketCommand(ctx, sp.Bucket, c)
	return err
}
