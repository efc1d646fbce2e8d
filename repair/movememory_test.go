package repair

import (
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"strconv"
	"testing"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/router"
	"objstore/shard"
)

// generatedGroup makes up its blobs page by page, so that the rows take no memory.
type generatedGroup struct {
	router.API
	blobs  int
	bucket ident.ID
	onPage func(first int)
}

func (g generatedGroup) GroupQuery(ctx context.Context, group ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	if q.Op != metadata.QueryPGBlobs {
		return g.API.GroupQuery(ctx, group, q)
	}
	first, _ := strconv.Atoi(q.After)
	g.onPage(first)
	end := min(first+q.Max, g.blobs)
	a := &metadata.Answer{Truncated: end < g.blobs, Next: fmt.Sprintf("%09d", end)} // sorts like a row key
	for i := first; i < end; i++ {
		b := metadata.Blob{PG: ident.PG(i % rigPGs), K: 2, M: 2, CellSize: shard.BlockSize, Size: small, Digests: []uint64{1, 1, 1, 1}}
		binary.BigEndian.PutUint64(b.ID[:], uint64(i+1))
		a.Blobs = append(a.Blobs, metadata.BlobRef{Blob: b, Bucket: g.bucket, Key: strconv.Itoa(i)})
	}
	return a, nil
}

// everyShard is a cluster whose drives have every shard and keep no state.
type everyShard struct{ shard.Endpoint }

func (everyShard) CountingItself(shard.Count) shard.Endpoint { return nil }

func (everyShard) Stat(context.Context, shard.Ref, bool) (shard.Info, error) {
	return shard.Info{State: shard.StateOK, Digest: 1}, nil
}

func (everyShard) Delete(_ context.Context, refs []shard.Ref) []error {
	return make([]error, len(refs))
}

type dialerOf struct{ ep shard.Endpoint }

func (d dialerOf) Endpoint(ident.Node, uint64) (shard.Endpoint, string) { return d.ep, "tcp" }

func TestTheMemoryOfAMoveDoesNotGrowWithTheObjectCount(t *testing.T) {
	if testing.Short() {
		t.Skip("scans 50,000 blobs")
	}
	const blobs = 50_000
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		var heap [10]int64 // the least that was live in each tenth of the scan
		measure := func(first int) {
			retry.Pause(r.t.Context(), time.Millisecond) // the batches in flight end
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			if at := &heap[first*len(heap)/blobs]; *at == 0 || int64(m.HeapAlloc) < *at {
				*at = int64(m.HeapAlloc)
			}
		}
		r.change = func(d *Deps) {
			d.Router, d.Dialer = generatedGroup{d.Router, blobs, r.bucket(), measure}, dialerOf{everyShard{}}
		}
		r.restart(1)
		r.restart(5)
		r.drain(4, 5)
		r.within(time.Minute, "the moves end", func() bool { return r.moving() == 0 })
		t.Logf("live heap by tenth of the scan: %v", heap)
		if handled := r.workers[1].Load().mover.rate.total.Load(); handled != blobs*small/2 || heap[9]-heap[1] > 4*blobs {
			t.Errorf("%d bytes handled; the heap grew by %d bytes, expected under 4 for each blob", handled, heap[9]-heap[1])
		}
	})
}
