package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"objstore/blob"
	"objstore/blob/readlease"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// dropGarbage deletes the old copies of deleted blobs, because garbage collection forgets a source when its move ends.
// It returns the shards that may have a reader. Those move like any other, so that the read can finish.
func (p *movePass) dropGarbage(ctx context.Context, shards []moveShard) (read []moveShard, err error) {
	w := p.g.w
	for part := range slices.Chunk(shards, min(readlease.MaxBlobs, deleteBurst)) {
		blobs := make([]readlease.Blob, len(part))
		for i := range part {
			blobs[i] = readlease.Blob{ID: part[i].Blob.ID, KeyHash: readlease.HashKey(part[i].Key)}
		}
		leased, cover := w.leased(ctx, blobs)
		// A node that has just fallen silent soon answers or counts as dead. That is cheaper than moving all garbage.
		for began := time.Now(); cover == coverageNone && time.Since(began) < 2*silenceLimit && retry.Pause(ctx, moveRetryDelay); {
			leased, cover = w.leased(ctx, blobs)
		}
		v, err := w.drives.Sync(ctx)
		if err != nil {
			return nil, err
		}
		var unread []*moveShard
		for i := range part {
			abandoned := part[i].Blob.Digests[part[i].slot] == 0 // never committed, so never read
			if !abandoned && (leased[i] || cover != coverageAll) {
				read = append(read, part[i])
			} else {
				unread = append(unread, &part[i])
			}
		}
		dctx, cancel := context.WithTimeout(ctx, deleteTimeout)
		unclean, _ := w.deleteOldCopies(dctx, v, unread)
		cancel()
		p.markUnclean(unclean)
	}
	return read, nil
}

// deleteOldCopies deletes shards on the sources that their moves have in v. It returns the drives that may still have
// one, and whether a drive refused v as too old. It does not wait for a drive that is known to be dead.
func (w *Worker) deleteOldCopies(ctx context.Context, v *cluster.View, shards []*moveShard) (unclean []ident.Drive, stale bool) {
	byDrive := map[*cluster.Drive][]shard.Ref{}
	for _, s := range shards {
		for _, d := range sourcesOf(v, s.move()) {
			byDrive[d] = append(byDrive[d], shard.Ref{Drive: d.ID, Incarnation: d.Incarnation, Epoch: v.Epoch, Blob: s.Blob.ID, Index: s.slot})
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for d, refs := range byDrive {
		wg.Go(func() {
			err := errNotDeleted
			if !v.Recovering() && d.State == cluster.DriveActive && w.deps.Alive(d.Node) && w.drives.Health(d.ID).Admit(blob.Deletes) {
				err = w.deleteOnSource(ctx, d, refs)
			}
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				unclean, stale = append(unclean, d.ID), stale || oerr.Is(err, oerr.StaleEpoch)
			}
		})
	}
	wg.Wait()
	return unclean, stale
}

// laggingDelete is how long a move waits for deletes on a lagging drive. A sweep does the rest.
const laggingDelete = 500 * time.Millisecond

// deleteOnSource deletes old copies. After a timeout, the drive's hold spares later batches the wait.
func (w *Worker) deleteOnSource(ctx context.Context, d *cluster.Drive, refs []shard.Ref) error {
	if w.lagging(d) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, laggingDelete)
		defer cancel()
	}
	ep, _ := w.deps.Dialer.Endpoint(d.Node, 0)
	err := cmp.Or(ep.Delete(ctx, refs)...)
	w.drives.Health(d.ID).RecordResult(blob.Deletes, err)
	return err
}

var errNotDeleted = errors.New("the drive cannot delete now")

// sourcesOf returns the sources of a move that are neither removed nor given up in a recovery.
func sourcesOf(v *cluster.View, id moveID) (sources []*cluster.Drive) {
	if m, _ := findMove(v, id); m != nil {
		for _, source := range m.Sources {
			if d := v.Drives[source]; d.State != cluster.DriveRemoved && !v.GivenUp(d) {
				sources = append(sources, d)
			}
		}
	}
	return sources
}
