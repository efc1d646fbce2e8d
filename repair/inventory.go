package repair

import (
	"context"
	"slices"
	"sync"
	"time"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// fenceWait is how long a refill waits for the leader of group 0, which has a few proposals to make for each group.
const fenceWait = 30 * time.Second

// Tally is what an inventory of a drive has found so far.
type Tally struct {
	Checked int64 `json:"checked"` // shards that the drive ought to have
	Bad     int64 `json:"bad"`     // missing or corrupt; each has a repair row now
	Unknown int64 `json:"unknown"` // could not be found out
}

// Place is how far an inventory has come; the zero Place is its beginning. What is committed later may lie before it: on the
// newest map, so that it is not for this inventory to find.
type Place struct {
	Group ident.Group `json:"group"`
	After []byte      `json:"after"`
}

// Inventory checks every shard that the map gives a drive, over all metadata groups, and has what is missing or corrupt
// repaired. Each shard that is there is read whole, within the pacer and Config.VerifyRate. note hears of the tally after each page,
// from one goroutine. It ends with an error when a group did not answer: then it is not known what the drive ought to have.
func (w *Worker) Inventory(ctx context.Context, drive ident.Drive, note func(Tally)) (Tally, error) {
	return w.inventory(ctx, &inventory{w: w, drive: drive, note: func(t Tally, _ Place) { note(t) }})
}

// ResumeInventory is Inventory from a place that an earlier one noted.
func (w *Worker) ResumeInventory(ctx context.Context, drive ident.Drive, from Place, note func(Tally, Place)) (Tally, error) {
	return w.inventory(ctx, &inventory{w: w, drive: drive, from: from, note: note})
}

// Refill is the inventory of a drive that was formatted again: it only asks which shards are there, as fast as that goes,
// because nearly all are not, and what they held is worth the more hurry. It begins at a place that an earlier one noted, and
// not before every span refuses what was placed on an older map than that of the drive's incarnation. It waits for that
// for fenceWait and is Unavailable then.
func (w *Worker) Refill(ctx context.Context, drive ident.Drive, incarnation ident.Incarnation, from Place, note func(Tally, Place)) (Tally, error) {
	v, err := w.drives.Sync(ctx)
	if err != nil {
		return Tally{}, oerr.Wrap("repair.refill", err)
	}
	if !v.Current(drive, incarnation) {
		return Tally{}, oerr.Errorf("repair.refill", oerr.Unavailable, "the map does not have drive %d at incarnation %d", drive, incarnation)
	}
	for began := time.Now(); ; {
		if err = w.fenced(ctx, v); err == nil {
			break
		}
		if time.Since(began) > fenceWait || !retry.Pause(ctx, roundInterval) {
			return Tally{}, oerr.Wrap("repair.refill", err)
		}
	}
	return w.inventory(ctx, &inventory{w: w, drive: drive, absent: true, from: from, note: note})
}

// fenced is nil when no commit and no landing that counts on a map older than v can be applied any more: every span of a
// bucket has a minimum epoch of v's at least. A bucket that v does not have, or not yet as usable, is used by nobody
// whose map is older than v.
func (w *Worker) fenced(ctx context.Context, v *cluster.View) error {
	for _, g := range groupsOf(v) {
		a, err := w.groupQuery(ctx, g, &metadata.Query{Op: metadata.QuerySpans})
		if err != nil {
			return err
		}
		for i := range a.Spans {
			sp := &a.Spans[i]
			if b := v.ByID[sp.Bucket]; b == nil || b.State == cluster.BucketCreating || sp.Sealed || sp.MinEpoch >= v.Epoch {
				continue
			}
			return oerr.Errorf("repair.fenced", oerr.Unavailable, "a span of bucket %s in group %d has minimum map epoch %d, expected %d: the leader of group 0 raises it",
				sp.Bucket, g, sp.MinEpoch, v.Epoch)
		}
	}
	return nil
}

// groupsOf lists the metadata groups in order.
func groupsOf(v *cluster.View) []ident.Group {
	var out []ident.Group
	for g := range v.Groups {
		if g != 0 {
			out = append(out, g)
		}
	}
	slices.Sort(out)
	return out
}

func (w *Worker) groupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	a, err := w.deps.Router.GroupQuery(ctx, g, q)
	if err != nil {
		return nil, oerr.Errorf("repair.inventory", oerr.KindOf(err), "group %d: %w", g, err)
	}
	return a, nil
}

// inventory is one comparison of a drive with what it ought to have.
type inventory struct {
	w      *Worker
	drive  ident.Drive
	absent bool // only ask what is there, unpaced: most is not
	from   Place
	note   func(Tally, Place)
	mu     sync.Mutex // guards what follows while a page is checked
	sum    Tally
	bad    map[ident.ID][]metadata.Report
}

func (w *Worker) inventory(ctx context.Context, x *inventory) (Tally, error) {
	groups := groupsOf(w.deps.Source.View())
	if !w.deps.Source.View().Formed || len(groups) == 0 {
		return x.sum, oerr.Errorf("repair.inventory", oerr.Unavailable, "the map has no metadata groups: it is not known what drive %d ought to have", x.drive)
	}
	w.drives.Health(x.drive).RecordResult(blob.Reads, nil) // a failed source is skipped after an error, but this one may work again
	for _, g := range groups {
		if g < x.from.Group {
			continue
		}
		at := Place{Group: g}
		if g == x.from.Group {
			at = x.from
		}
		if err := x.group(ctx, at); err != nil {
			return x.sum, err
		}
	}
	return x.sum, nil
}

func (x *inventory) group(ctx context.Context, at Place) error {
	for {
		v := x.w.deps.Source.View()
		a, err := x.w.groupQuery(ctx, at.Group, blobsQuery(v, selectPGs(v, x.hasDrive), at.After, pageRows))
		if err != nil {
			return err
		}
		if err := x.page(ctx, a.Blobs); err != nil {
			return oerr.Errorf("repair.inventory", oerr.KindOf(err), "group %d: %w", at.Group, err)
		}
		at.After = []byte(a.Next)
		if !a.Truncated {
			at = Place{Group: at.Group + 1}
		}
		x.note(x.sum, at)
		if !a.Truncated {
			return nil
		}
	}
}

// hasDrive reports whether the drive is a holder of one of a PG's slots.
func (x *inventory) hasDrive(pg *cluster.PG) bool {
	return slices.Contains(pg.Drives, x.drive) ||
		slices.ContainsFunc(pg.Moves, func(m cluster.Move) bool { return slices.Contains(m.Sources, x.drive) })
}

// page checks the drive's shards of some blobs and reports the bad ones, bucket by bucket.
func (x *inventory) page(ctx context.Context, blobs []metadata.BlobRef) error {
	var wg sync.WaitGroup
	x.bad = map[ident.ID][]metadata.Report{}
	parallel := verifyParallel
	if !x.absent {
		parallel = x.w.pacer.partOf(verifyParallel)
	}
	slots := make(chan struct{}, parallel)
	for i := range blobs {
		b := &blobs[i]
		indexes := indexesOn(x.w.deps.Source.View(), &b.Blob, x.drive)
		if len(indexes) == 0 {
			continue
		}
		geo, err := geometry(&b.Blob)
		if err != nil {
			wg.Wait()
			return err
		}
		slots <- struct{}{} // whoever has one ends by ctx
		wg.Go(func() {
			defer func() { <-slots }()
			for _, index := range indexes {
				s := x.state(ctx, b, index, geo.ShardLen())
				// A paced page lasts long enough for its blobs to be deleted and collected. A refill's does not, and it would
				// need a query for nearly every shard.
				if s == shard.StateMissing && !x.absent && x.w.superseded(ctx, b) {
					s = shard.StateOK
				}
				x.take(b, index, s)
			}
		})
	}
	wg.Wait()
	if err := ctx.Err(); err != nil { // what was cut short is not unknown: nothing was asked
		return err
	}
	for bucket, reports := range x.bad {
		if err := x.report(ctx, bucket, reports); err != nil && !oerr.Is(err, oerr.NoSuchBucket) {
			return err
		}
	}
	return nil
}

// report makes repair rows. The inventories of a node take turns, because a group applies one command at a time: with a
// page from each of twelve replaced drives in its log, landings and client writes would wait twelve times as long.
func (x *inventory) report(ctx context.Context, bucket ident.ID, reports []metadata.Report) error {
	if err := x.w.reporting.Acquire(ctx, 1); err != nil {
		return err
	}
	defer x.w.reporting.Release(1)
	return x.w.Report(ctx, bucket, reports)
}

// state asks first whether the shard is there, which costs the drive next to nothing when it is not, and reads it then.
func (x *inventory) state(ctx context.Context, b *metadata.BlobRef, index uint8, length int64) shard.State {
	w := x.w
	exists := func(d *cluster.Drive) (shard.Info, error) { return w.stat(ctx, b, index, d, false) }
	if x.absent { // confirming the map for each absent shard would take too long, and a needless repair row does no harm
		// The refill must not wait for another holder that has failed: it may never answer.
		failed := func(d *cluster.Drive) bool { return d.Failed() && d.ID != x.drive }
		return w.search(w.deps.Source.View(), b, index, exists, failed).State
	}
	return w.counted(w.locate(ctx, b, index, func(d *cluster.Drive) (shard.Info, error) {
		info, err := exists(d)
		if w.Judge(b, index, info, err) == shard.StateOK {
			return x.verify(ctx, b, index, d, length)
		}
		x.keepToCap(ctx, d.ID, shard.BlockSize)
		return info, err
	}).State)
}

// verify has a drive read a shard. Until then the shard is in doubt, so the check is as urgent as the
// rebuild of one lost shard.
func (x *inventory) verify(ctx context.Context, b *metadata.BlobRef, index uint8, d *cluster.Drive, length int64) (shard.Info, error) {
	x.keepToCap(ctx, d.ID, length)
	stream, ok := x.w.pacer.acquireCheck(ctx, max(int32(b.Blob.M)-1, 0))
	if !ok {
		return shard.Info{}, ctx.Err()
	}
	defer stream.release()
	defer stream.charge(0, length, 1)
	return x.w.stat(ctx, b, index, d, true)
}

// keepToCap waits for the rate that the operator has set. A derived rate is only the scrub's.
func (x *inventory) keepToCap(ctx context.Context, d ident.Drive, bytes int64) {
	if x.w.cfg.VerifyRate > 0 {
		x.w.pace(ctx, d, bytes, whole)
	}
}

func (x *inventory) take(b *metadata.BlobRef, index uint8, s shard.State) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.sum.Checked++
	switch s {
	case shard.StateOK, shard.StateWriting:
	case shard.StateMissing, shard.StateCorrupt:
		x.sum.Bad++
		x.bad[b.Bucket] = append(x.bad[b.Bucket], metadata.Report{Key: b.Key, Version: b.Version, Blob: b.Blob.ID, Index: index})
	default:
		x.sum.Unknown++
	}
}

// indexesOn lists the shards of a blob whose slots have the drive as a holder, except those that have a repair row.
func indexesOn(v *cluster.View, b *metadata.Blob, drive ident.Drive) (indexes []uint8) {
	if int(b.PG) >= len(v.PGs) {
		return nil
	}
	pg := &v.PGs[b.PG]
	for i := range min(b.K+b.M, uint8(len(pg.Drives))) {
		if b.Missing&(1<<i) == 0 && slices.Contains(pg.Holders(i), drive) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
