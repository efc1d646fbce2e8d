package repair

import (
	"cmp"
	"context"
	"math/bits"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// tryRow asks the drive of a row's shard, and rebuilds the shard if it has to. It sets result if the shard is
// there or newly lost, or if its drive fails. Only in the first case is there no error.
func (w *Worker) tryRow(ctx context.Context, stream *stream, j *job, result *shardResult) error {
	row := &j.row
	if int(row.Index) >= len(row.Blob.Digests) {
		return oerr.Errorf("repair.row", oerr.Internal, "row for shard %d of a blob with %d digests", row.Index, len(row.Blob.Digests))
	}
	geo, err := geometry(&row.Blob)
	if err != nil {
		return err
	}
	d := w.drive(&row.Blob, row.Index)
	if d == nil {
		if v, err := w.drives.Sync(ctx); err == nil && inRetiredPG(v, &row.Blob) {
			result.State = shardLost
		}
		return oerr.Errorf("repair.row", oerr.Unavailable, "no drive for shard %d of placement group %d", row.Index, row.Blob.PG)
	}
	land := shardResult{State: shardMoved, Drive: d.ID, Incarnation: d.Incarnation}
	note := func(err error) {
		w.note(ctx, d.ID, blob.Writes, err)
		if blob.IsDriveFault(err) {
			result.State = shardRefused
		}
	}
	ref := w.ref(&row.Blob, row.Index, d)
	ep := w.drives.Endpoint(d.Node, geo.ShardLen(), "repair")
	there, err := w.landed(ctx, ep, ref, j, geo)
	note(err)
	if there {
		w.Metrics.Landed.Add(1)
		*result = land
	}
	if there || err != nil {
		return err
	}
	done, err := w.reserve(ctx, stream, geo)
	if err != nil {
		return err
	}
	defer done()
	b := &metadata.BlobRef{Blob: row.Blob, Bucket: row.Bucket, Key: row.Key, Version: row.Version,
		Part: row.Part, UploadID: row.UploadID}
	var rb read.Rebuild
	charge := func() {
		stream.charge(rb.Fetched, rb.Fetched, 1)
		rb.Fetched = 0
	}
	defer charge()
	rb.Between = func(ctx context.Context) error {
		charge()
		stream.yield(ctx, callTimeout)
		return nil
	}
	if err = w.rebuild(ctx, &rb, j.group, b, ref, ep); rb.TargetErr != nil {
		note(rb.TargetErr)
	}
	switch {
	case err == nil:
		w.Metrics.Rebuilt.Add(1)
		*result = land
	case rb.Lost && !row.Lost && !w.superseded(ctx, b):
		w.Metrics.Lost.Add(1)
		w.deps.Event("shard_lost", err.Error())
		result.State = shardLost
	}
	return err
}

// rowClass is classOf for a repair row, whose blob may also have shards on failed drives.
// A lost row goes last, as in the leader's queue, because it may be retried for ever.
func (w *Worker) rowClass(row *metadata.RepairRow) int32 {
	if row.Lost {
		return classIntact
	}
	v := w.deps.Source.View()
	lost := row.Blob.Missing | 1<<row.Index
	if int(row.Blob.PG) < len(v.PGs) {
		lost |= failedSlots(v, &v.PGs[row.Blob.PG])
	}
	return int32(max(int(row.Blob.M)-bits.OnesCount32(lost), 0))
}

// landed asks the drive whether it has the shard as it was committed. While somebody writes it, the row waits: a put whose last shards
// are late, or the leader before this one. Whoever it is may have its commit through by the time that a delete is carried out, and
// say that the shard is there. Only the writer of a put that has been there for longer than any put can take is ended.
func (w *Worker) landed(ctx context.Context, ep shard.Endpoint, ref shard.Ref, j *job, geo erasure.Geometry) (bool, error) {
	row := &j.row
	limit := callTimeout
	if row.Checked {
		limit = byLength(callTimeout, geo.ShardLen())
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	// What a put left out landed whole or not at all; only what a check found wrong has to be read again.
	info, err := ep.Stat(ctx, ref, row.Checked)
	switch {
	case blob.IsAnswer(err):
		return false, nil
	case err != nil:
		return false, oerr.Wrap("repair.stat", err)
	}
	switch info.State {
	case shard.StateOK:
		return info.Digest == row.Blob.Digests[row.Index], nil
	case shard.StateWriting:
		if !info.Repair && !row.Lost && j.overdue {
			if _, err := w.deletionView(ctx); err != nil {
				return false, err
			}
			if err := ep.Delete(ctx, []shard.Ref{ref})[0]; err != nil {
				return false, oerr.Wrap("repair.cancel", err)
			}
		}
		return false, oerr.Errorf("repair.row", oerr.InProgress, "shard %s.%d was still being written", ref.Blob, ref.Index)
	case shard.StateMissing, shard.StateCorrupt:
		return false, nil
	}
	return false, oerr.Errorf("repair.row", oerr.Busy, "state of shard %s.%d is %s", ref.Blob, ref.Index, info.State)
}

func geometry(b *metadata.Blob) (erasure.Geometry, error) {
	geo, err := erasure.StoredGeometry(erasure.Profile{K: b.K, M: b.M}, b.Size, b.CellSize)
	return geo, oerr.Wrap("repair.geometry", err)
}

// roomBytes is the pool's size, or that of its registered part: other buffers cannot travel by RDMA.
func (w *Worker) roomBytes() int64 { return cmp.Or(w.deps.Pool.Region(), w.deps.Pool.Budget()) }

// reserve waits until there is room for a whole rebuild. Admitting each buffer instead could deadlock,
// because a writer keeps a buffer whose offer was refused until it is given the next.
func (w *Worker) reserve(ctx context.Context, s *stream, geo erasure.Geometry) (release func(), err error) {
	n := min(w.buffers.Memory(geo), w.roomBytes())
	if !w.room.TryAcquire(n) {
		if err := w.room.Acquire(ctx, n); err != nil {
			return nil, oerr.E("repair.room", oerr.Unavailable, err)
		}
		s.await(ctx) // clients may have come meanwhile
	}
	return func() { w.room.Release(n) }, nil
}

// rebuild runs r to write one shard of b, and reports the bad shards that it meets to group g.
// r.Lost stays set only if the rebuild has used the current map.
func (w *Worker) rebuild(ctx context.Context, r *read.Rebuild, g ident.Group, b *metadata.BlobRef,
	ref shard.Ref, to shard.Endpoint) error {
	x, length := &b.Blob, shardLength(&b.Blob)
	r.Blob, r.To, r.Timeout = x, to, byLength(rebuildTimeout, length)
	r.Spec = shard.Spec{Ref: ref, K: x.K, M: x.M, CellSize: x.CellSize, Length: uint64(length),
		BodyLen: uint64(x.Size), Bucket: b.Bucket, Key: b.Key, Version: b.Version, Part: b.Part,
		Writer: shard.WriterID{Node: x.WriterNode, StartID: x.WriterStart, Put: x.WriterPut}}
	r.Drives, r.Pool, r.CallTimeout = w.drives, w.buffers, callTimeout
	r.MaxReads = func() int { return w.pacer.readsAtOnce(int(x.K)) }
	r.OnDamage = func(index uint8) { w.sendReport(ctx, g, b, index) }
	err := r.Run(ctx)
	if r.Lost = r.Lost && w.mapIsCurrent(ctx, ref.Epoch); r.Lost {
		return oerr.Errorf("repair.read", oerr.Corrupt,
			"blob %s of %q: shard %d and all but %d others are gone, %d are needed: the object is lost",
			x.ID, w.bucketName(b.Bucket)+"/"+b.Key, ref.Index, r.Readable, x.K)
	}
	return err
}

// sendReport has a repair row made for a bad shard.
func (w *Worker) sendReport(ctx context.Context, g ident.Group, b *metadata.BlobRef, index uint8) {
	report := &metadata.Report{Key: b.Key, Version: b.Version, Blob: b.Blob.ID, Index: index}
	w.send(ctx, outcome{group: g, bucket: b.Bucket, report: report})
}

// mapIsCurrent reports whether a search at this epoch has looked on the right drives. With a newer
// map, shards may have moved on.
func (w *Worker) mapIsCurrent(ctx context.Context, epoch uint64) bool {
	v, err := w.drives.Sync(ctx)
	return err == nil && v.Epoch == epoch
}
