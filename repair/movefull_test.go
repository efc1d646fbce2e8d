package repair

import (
	"context"
	"testing"
	"time"

	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard/shardtest"
)

// refuseLastShard has drive 5 refuse the last of some shards that move to it, and returns the progress.
func refuseLastShard(r *moveRig, kind oerr.Kind) func() MoveProgress {
	const shards = 20
	r.fill("key", shards, small)
	a, err := r.router.GroupQuery(r.t.Context(), 1, &metadata.Query{Op: metadata.QueryBlobs, Max: shards})
	if err != nil {
		r.t.Fatal(err)
	}
	r.nodes.Node(5).SetFault(func(_ context.Context, c shardtest.Call) error {
		if c.Op == shardtest.OpCreate && c.Ref.Blob == a.Blobs[shards-1].Blob.ID {
			return oerr.Errorf("test", kind, "no")
		}
		return nil
	})
	r.drain(4, 5)
	return func() MoveProgress {
		p, err := r.workers[1].Load().MoveProgress(r.t.Context())
		if err != nil {
			r.t.Fatal(err)
		}
		return p
	}
}

func TestProgressSaysThatATargetIsFull(t *testing.T) {
	for _, kind := range []oerr.Kind{oerr.DriveFull, oerr.Busy} {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			progress := refuseLastShard(r, kind)
			pass(20 * time.Second)
			if p := progress(); len(p.Waiting) == 0 || p.TargetFull() != (kind == oerr.DriveFull) {
				t.Errorf("%s: full is %t with %q", kind, p.TargetFull(), p.Waiting)
			}
		})
	}
}
