package repair

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/blob"
	"objstore/blob/readlease"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

const (
	deleteTimeout = 30 * time.Second // for one call to one drive
	probeTimeout  = 5 * time.Second  // for the first delete on a drive that failed earlier

	// deleteBurst is the most shards that all groups together delete on one drive at a time.
	deleteBurst = 1024
	// minDeleteCall is the least share of that. Each call waits for two syncs.
	minDeleteCall = 256
)

// garbageBatch removes the shards of some due rows from all holders of their slots, including shards that are marked missing.
// A row ends when every drive has answered. An unreachable drive has not, and a newer incarnation counts as absent.
type garbageBatch struct {
	c        *collector
	view     *cluster.View
	rows     []dueRow
	usable   map[ident.Drive]bool // decided once for each batch
	anywhere []place              // the places of a blob whose placement is unknown; made on first use

	endedBlobs, endedBytes atomic.Int64
}

// dueRow is what a batch needs of a garbage row.
type dueRow struct {
	readlease.Blob
	bucket  ident.ID
	stamp   int64
	size    int64
	pg      ident.PG
	width   uint8 // number of shards; 0 if the placement is unknown
	places  []place
	skipped bool // the last pass left it out for a reader, so collector.swept does not cover it
	blocked bool // a drive is unavailable or failed, so the row cannot end in this batch
}

// place is where a shard of a garbage blob may be.
type place struct {
	drive *cluster.Drive // nil if the map does not have it
	index uint8
	// optional means that the row does not wait for the drive. The drive's orphan pass finds what is left.
	optional bool
}

func (c *collector) newBatch() *garbageBatch {
	return &garbageBatch{c: c, view: c.w.deps.Source.View(), usable: map[ident.Drive]bool{}}
}

// add takes a due row, unless all that is left of it is on unavailable drives.
func (b *garbageBatch) add(row *metadata.GarbageRow) {
	r := dueRow{Blob: readlease.Blob{ID: row.Blob.ID, KeyHash: readlease.HashKey(row.Key)}, bucket: row.Bucket, stamp: row.Created,
		size: row.Blob.Size, pg: row.Blob.PG, skipped: b.c.skipped[row.Blob.ID]}
	if row.Blob.K > 0 {
		r.width = row.Blob.K + row.Blob.M
	}
	b.addRow(r)
}

// confirm replaces the batch's view by one that is newer than its rows. It returns false if nothing may be deleted now.
func (b *garbageBatch) confirm(ctx context.Context) bool {
	v, err := b.c.w.deletionView(ctx)
	if err != nil {
		return false
	}
	if v != b.view {
		rows := b.rows
		b.view = v
		b.rows = nil
		b.anywhere = nil
		for _, r := range rows {
			b.addRow(r)
		}
	}
	return true
}

func (b *garbageBatch) addRow(r dueRow) {
	r.places, r.blocked = b.places(&r), false
	unswept := false
	for _, p := range r.places {
		switch {
		case p.drive != nil && (p.drive.State == cluster.DriveRemoved || b.view.GivenUp(p.drive)):
		case !b.canUse(p.drive):
			r.blocked = r.blocked || !p.optional
		case !b.swept(&r, p.drive.ID):
			unswept = true
		}
	}
	if unswept || !r.blocked {
		b.rows = append(b.rows, r)
	}
}

// swept reports whether an earlier pass deleted the row's shards from the drive.
func (b *garbageBatch) swept(r *dueRow, d ident.Drive) bool {
	return !r.skipped && r.stamp <= b.c.swept[d]
}

func (b *garbageBatch) canUse(d *cluster.Drive) bool {
	if d == nil {
		return false
	}
	usable, decided := b.usable[d.ID]
	if !decided {
		usable = d.State == cluster.DriveActive && b.c.w.deps.Alive(d.Node) && b.c.w.drives.Health(d.ID).Admit(blob.Deletes)
		b.usable[d.ID] = usable
		if !usable {
			b.c.miss(d.ID)
		}
	}
	return usable
}

// places lists where a blob's shards may be. If only its ID is known, or its PG is retired, any drive may have any shard.
func (b *garbageBatch) places(r *dueRow) []place {
	v := b.view
	if r.width > 0 && (int(r.pg) >= len(v.PGs) || v.PGs[r.pg].State != cluster.PGRetired) {
		out := make([]place, 0, r.width)
		for i := range r.width {
			if int(r.pg) >= len(v.PGs) || int(i) >= len(v.PGs[r.pg].Drives) {
				out = append(out, place{index: i})
				continue
			}
			for _, id := range v.PGs[r.pg].Holders(i) {
				out = append(out, place{drive: v.Drives[id], index: i})
			}
		}
		return out
	}
	if b.anywhere == nil {
		n := v.Profile.N()
		for i := range v.PGs {
			n = max(n, v.PGs[i].Profile.N())
		}
		loads := v.Loads()
		for _, d := range v.Drives {
			for index := range uint8(n) {
				b.anywhere = append(b.anywhere, place{d, index, d.Out || loads[d.ID] == cluster.DriveLoad{}})
			}
		}
	}
	return b.anywhere
}

// collect deletes the shards and ends the rows. Drives that already swept a row are asked again only when all its other
// drives have answered, so a failing drive causes no repeated work on the rest.
func (b *garbageBatch) collect(ctx context.Context) {
	b.delete(ctx, func(r *dueRow, d ident.Drive) bool { return !b.swept(r, d) })
	b.delete(ctx, func(r *dueRow, d ident.Drive) bool { return b.swept(r, d) && !r.blocked })
	if ctx.Err() == nil {
		b.endRows(ctx)
	}
}

// removal is one shard to delete.
type removal struct {
	row *dueRow
	place
}

// delete removes the selected shards from usable drives, in parallel. It blocks each row for which that fails.
func (b *garbageBatch) delete(ctx context.Context, selected func(*dueRow, ident.Drive) bool) {
	for rows := b.rows; len(rows) > 0; {
		byDrive := map[*cluster.Drive][]removal{}
		for n := 0; len(rows) > 0 && n < batchShards; rows = rows[1:] {
			r := &rows[0]
			for _, p := range r.places {
				if p.drive != nil && b.usable[p.drive.ID] && selected(r, p.drive.ID) {
					byDrive[p.drive] = append(byDrive[p.drive], removal{r, p})
					n++
				}
			}
		}
		var mu sync.Mutex
		var wg sync.WaitGroup
		for d, list := range byDrive {
			wg.Go(func() {
				failed := b.deleteOn(ctx, d, list)
				mu.Lock()
				defer mu.Unlock()
				for _, f := range failed {
					f.row.blocked = f.row.blocked || !f.optional
					b.c.miss(d.ID)
				}
			})
		}
		wg.Wait()
	}
}

// deleteOn deletes shards on one drive and returns those that may remain. It stops when the drive itself fails.
func (b *garbageBatch) deleteOn(ctx context.Context, d *cluster.Drive, list []removal) (failed []removal) {
	w := b.c.w
	ep, _ := w.deps.Dialer.Endpoint(d.Node, 0)
	share := max(deleteBurst/max(len(groupsOf(b.view)), 1), minDeleteCall)
	for len(list) > 0 {
		n, timeout := min(len(list), share), deleteTimeout
		if !w.drives.Health(d.ID).Healthy(blob.Deletes) {
			n, timeout = 1, probeTimeout
		}
		refs := make([]shard.Ref, n)
		for i, r := range list[:n] {
			refs[i] = shard.Ref{Drive: d.ID, Incarnation: d.Incarnation, Epoch: b.view.Epoch, Blob: r.row.ID, Index: r.index}
		}
		dctx, cancel := context.WithTimeout(ctx, timeout)
		errs := ep.Delete(dctx, refs)
		cancel()
		var bad error
		for i, err := range errs {
			if err == nil || oerr.Is(err, oerr.ShardMissing) || oerr.Is(err, oerr.WrongIncarnation) {
				continue
			}
			failed = append(failed, list[i])
			if bad == nil || blob.IsDriveFault(err) {
				bad = err
			}
		}
		list = list[n:]
		if ctx.Err() != nil {
			break
		}
		w.drives.Health(d.ID).RecordResult(blob.Deletes, bad)
		switch {
		case oerr.Is(bad, oerr.StaleEpoch):
			w.refresh(ctx)
		case bad != nil && !expected(bad):
			w.failed(ctx, "garbage", bad)
		}
		if blob.IsDriveFault(bad) {
			break
		}
	}
	return append(failed, list...)
}

// endRows removes the rows whose drives have all answered.
func (b *garbageBatch) endRows(ctx context.Context) {
	w := b.c.w
	byBucket := map[ident.ID][]*dueRow{}
	for i := range b.rows {
		if r := &b.rows[i]; !r.blocked {
			byBucket[r.bucket] = append(byBucket[r.bucket], r)
		}
	}
	var g errgroup.Group
	g.SetLimit(proposeParallel)
	for bucket, all := range byBucket {
		for rows := range slices.Chunk(all, metadata.MaxBatch) {
			g.Go(func() error {
				cmd, bytes := &metadata.Command{Op: metadata.OpGarbageDone, Bucket: bucket}, int64(0)
				for _, r := range rows {
					cmd.Blobs, bytes = append(cmd.Blobs, r.ID), bytes+r.size
				}
				pctx, cancel := context.WithTimeout(ctx, proposeTimeout)
				defer cancel()
				if _, err := w.deps.Router.GroupCommand(pctx, b.c.group, cmd); err != nil {
					return err
				}
				w.Metrics.GarbageBlobs.Add(int64(len(rows)))
				b.endedBlobs.Add(int64(len(rows)))
				b.endedBytes.Add(bytes)
				return nil
			})
		}
	}
	w.failed(ctx, "garbage_done", g.Wait())
}
