package write

import (
	"context"
	"slices"
	"sync"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/shard"
)

// rebase brings a blob whose commit was refused for its epoch to the newest map.
//
// A move finds blobs by their rows, so it misses one that is committed after it has passed. The
// writer therefore copies the shards of moved slots itself. Those that it cannot copy, and those on
// replaced drives, are missing from then on. It reports false without a newer map or a quorum.
func (a *attempt) rebase(ctx context.Context) bool {
	v, err := a.Drives.Sync(ctx)
	if err != nil || v.Epoch <= a.blob.Epoch {
		return false
	}
	now, err := a.Drives.Targets(v, a.blob.PG, a.blob.ID, a.g.N())
	if err != nil || v.PGs[a.blob.PG].State != cluster.PGOpen { // a retirement may be past this blob too
		return false
	}
	var moved []int
	for i := range now {
		if now[i].Ref.Drive != a.targets[i].Ref.Drive {
			moved = append(moved, i)
		}
	}
	if len(moved) > 0 { // a late shard must not land on its old drive, where nothing would look for it
		a.cancel()
		a.drain()
		if a.open > 0 {
			return false
		}
	}
	for i := range a.targets {
		if was := &a.targets[i].Ref; a.isAcked(i) && !v.Current(was.Drive, was.Incarnation) {
			a.markMissing(i, oerr.Errorf("blob.rebase", oerr.WrongIncarnation, "drive %d was replaced or removed", was.Drive))
		}
	}
	a.copyMovedShards(ctx, v, now, moved)
	if a.acks() < a.quorum() {
		return false
	}
	a.blob.Missing, a.blob.Epoch = a.missing(), v.Epoch
	return true
}

// markMissing withdraws the acknowledgement of a shard.
func (a *attempt) markMissing(i int, cause error) {
	a.acked &^= 1 << i
	a.errs[i] = cause
}

// copyMovedShards copies the shards of the moved slots to their drives in now, and deletes the old
// copies. The blob is not committed, so nobody else uses its shards. No shard goroutine may be running.
func (a *attempt) copyMovedShards(ctx context.Context, v *cluster.View, now []blob.Target, moved []int) {
	old := slices.Clone(a.targets)
	copyErrs := make([]error, len(now))
	deleteErrs := make([]error, len(now))
	var wg sync.WaitGroup
	for _, i := range moved {
		from, sealed := &old[i], a.sealing.Load()>>i&1 == 1
		from.Ref.Epoch = v.Epoch
		from.Alive = a.Drives.Alive(from.Node)
		a.targets[i] = now[i]
		wg.Go(func() {
			if a.isAcked(i) {
				copyErrs[i] = a.copyShard(ctx, i, from)
			}
			// Otherwise the drive's orphan pass finds the copy.
			if sealed && from.Alive && v.Current(from.Ref.Drive, from.Ref.Incarnation) && !v.Recovering() {
				deleteErrs[i] = a.delete(context.WithoutCancel(ctx), from, a.GraceMax)
			}
		})
	}
	wg.Wait()
	for _, i := range moved {
		if deleteErrs[i] != nil {
			a.deleting = append(a.deleting, old[i].Ref)
		}
		if copyErrs[i] != nil {
			a.markMissing(i, copyErrs[i])
			a.emit(blob.EventShardFailed, i, copyErrs[i])
		}
	}
}

func (a *attempt) copyShard(ctx context.Context, i int, from *blob.Target) error {
	const op = "blob.rebase"
	switch to := &a.targets[i]; {
	case !from.Alive || !to.Alive:
		return oerr.Errorf(op, oerr.Unavailable, "cannot copy shard %d from drive %d to drive %d: a node is down", i, from.Ref.Drive, to.Ref.Drive)
	case slices.ContainsFunc(a.deleting, func(r shard.Ref) bool { return r.Drive == to.Ref.Drive && r.Index == to.Ref.Index }):
		return oerr.Errorf(op, oerr.InProgress, "drive %d may still be deleting an earlier copy of shard %d", to.Ref.Drive, i)
	}
	c := blob.Copy{Blob: &a.blob, Spec: a.spec(i), To: a.endpoint(i), Timeout: a.WriteIdle, Span: blob.SlabBytes}
	c.From(a.Drives.Endpoint(from.Node, a.g.ShardLen(), "get"), from.Ref, func(ctx context.Context, n int) (*blob.Buffer, error) {
		return a.Copies.Get(ctx, n, a.AdmitTimeout)
	})
	err := c.Run(ctx)
	if c.Sealing {
		a.sealing.Or(1 << i)
	}
	return err
}
