package lossreport

import (
	"context"
	"iter"
	"math/bits"
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// lineages yields the generations of each blob in a window, with the position of the first.
func lineages(window []*blob) iter.Seq2[int, []*blob] {
	return func(yield func(int, []*blob) bool) {
		for first, end := 0, 0; first < len(window); first = end {
			for end < len(window) && metadata.Lineage(window[end].id) == metadata.Lineage(window[first].id) {
				end++
			}
			if !yield(first, window[first:end]) {
				return
			}
		}
	}
}

// successor is a blob without a row, whose ID and header say that it re-encodes a recorded blob.
type successor struct {
	*blob
	layout   metadata.Blob // verify adds Digests and Missing
	geometry erasure.Geometry
	rank     int
}

// rankOf orders the generations of a blob by the number of shards that each can still lose. It is 0
// for an unreadable one. A retired placement group is a last resort, because it has to be reopened.
func rankOf(v *cluster.View, layout *metadata.Blob, found uint32) int {
	spare := bits.OnesCount32(found) - int(layout.K)
	switch {
	case spare < 0:
		return 0
	case isRetired(v, layout.PG):
		return 1 + spare
	}
	return 1 + spare + metadata.MaxShards
}

// relink points a record at the best generation of its blob, and updates generations to match.
//
// A backup from Monday names a 1+0 blob. On Tuesday that blob is re-encoded as 2+2, and its shard is
// collected. After a restore, the record has no shard and the 2+2 shards have no record, so finishing
// the recovery would delete the only copy.
//
// Invariant: a record is relinked only to shards that reproduce its digests, and the recovery does not
// finish while such shards rank above its own (see rankOf). relink returns false in that case.
//
// A readable record is relinked too, because a partly collected blob may have no redundancy left.
// Keeping the old shards until the next backup would not avoid this work: the cluster cannot know which
// backups the operator keeps.
func (x *scan) relink(ctx context.Context, generations []*blob) (settled bool) {
	v := x.source.View()
	at := slices.IndexFunc(generations, func(b *blob) bool { return b.record != nil })
	if at < 0 || len(generations) == 1 {
		return true
	}
	old := generations[at]
	rank := rankOf(v, &old.record.Blob, old.found())
	successors := x.successors(ctx, v, old.record, generations)
	for _, s := range successors {
		if s.rank <= rank {
			break
		}
		if x.finishRefused() {
			x.noteUnlinked(nil)
			return false
		}
		same, err := x.verify(ctx, s, &old.record.Blob)
		if err == nil && !same {
			continue
		}
		if err == nil && x.reconcile {
			err = x.replace(ctx, old.record, &s.layout)
		}
		if err != nil || !x.reconcile {
			x.noteUnlinked(err)
			return false
		}
		x.add(&x.mu.summary.Relinked, 1)
		s.record = old.record
		s.group = old.group
		rank = s.rank
		s.record.Blob = s.layout
		old.record, old.garbage = nil, true
	}
	for _, s := range successors { // other copies of a readable object are not losses
		s.garbage = rank > 0 && s.record == nil
	}
	return true
}

func (x *scan) noteUnlinked(cause error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.summary.Unlinked++
	x.mu.relinkErr = cause
}

// finishRefused reports whether this scan is a finish that has found a record to relink. It then
// only counts the others, instead of reading their data.
func (x *scan) finishRefused() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return !x.reconcile && x.mu.summary.Unlinked > 0
}

// successors returns the generations that may have a record's bytes, best first.
//
// One may be the original, left on a drive that was out when it was collected. Its ID names a random
// placement group, so relinking it can lengthen the table a lot. That is better than losing the object.
func (x *scan) successors(ctx context.Context, v *cluster.View, r *metadata.BlobRef, generations []*blob) (all []*successor) {
	for _, b := range generations {
		if b.record != nil || b.garbage {
			continue
		}
		h, pg := x.header(ctx, b), metadata.SuccessorPG(b.id)
		g, err := erasure.StoredGeometry(erasure.Profile{K: h.K, M: h.M}, int64(h.BodyLen), h.CellSize)
		if err != nil || h.Bucket != r.Bucket || h.Key != r.Key || g.BodyLen != r.Blob.Size {
			continue
		}
		if int(pg) < len(v.PGs) && !isRetired(v, pg) && v.PGs[pg].Profile != g.Profile {
			continue
		}
		layout := metadata.Blob{ID: b.id, PG: pg, K: h.K, M: h.M, CellSize: h.CellSize, Size: g.BodyLen,
			WriterNode: h.Writer.Node, WriterStart: h.Writer.StartID, WriterPut: h.Writer.Put}
		all = append(all, &successor{b, layout, g, rankOf(v, &layout, b.found())})
	}
	slices.SortStableFunc(all, func(a, b *successor) int { return b.rank - a.rank })
	return all
}

// replace commits next under the present map epoch. The map need not lead to its shards yet:
// the scan goes on to judge it like any record.
func (x *scan) replace(ctx context.Context, r *metadata.BlobRef, next *metadata.Blob) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var err error
	for range attempts {
		next.Epoch = x.source.View().Epoch
		_, err = x.router.CommandByID(ctx, r.Bucket, &metadata.Command{Op: metadata.OpReplaceBlob,
			Key: r.Key, OldBlob: r.Blob.ID, NewBlob: next, Epoch: next.Epoch})
		if !oerr.Is(err, oerr.StaleEpoch) { // after which the router has refreshed the view
			break
		}
	}
	return err
}
