package control

import (
	"context"
	"math/bits"
	"slices"

	"objstore/cluster"
	"objstore/internal/base/parallel"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
	"objstore/shard"
)

const scanRows = 256 // in one page

// search finds the objects that cannot be read until a drive returns, under one map and one survey.
//
// Repair cannot call such an object lost, because the drive may still have its shard. With 2+2, for
// example, an object with two bad shards and a third on a dead node just waits. Yet giving up the
// node would destroy it.
//
// A blob is unreadable if fewer than K of its shards are intact and on drives that work, and one of
// the others is on a drive that is down. So it is in a PG with more than M doubtful slots, which
// the PG index finds, or it has a repair row. A bad shard counts as wholly bad: a blob that can be
// read around its damaged blocks is found too, until repair has rebuilt it.
type search struct {
	deps     *Deps
	view     *cluster.View
	observed *condition.Cluster
	doubtful map[ident.PG]uint32 // a mask of slots, for each PG with a drive that is down
	exposed  []ident.PG          // have more doubtful slots than parity shards; sorted
	worst    int                 // the most doubtful slots in one of the other PGs
}

// newSearch returns nil if no PG has a drive that is down.
func (s *Service) newSearch(v *cluster.View, observed *condition.Cluster) *search {
	find := &search{deps: &s.deps, view: v, observed: observed, doubtful: map[ident.PG]uint32{}}
	for i := range v.PGs {
		pg := &v.PGs[i]
		mask, hasDown := observed.LackingSlots(pg), false
		for rest := mask; rest != 0 && !hasDown; rest &= rest - 1 {
			hasDown = slices.ContainsFunc(pg.Holders(uint8(bits.TrailingZeros32(rest))), find.down)
		}
		if !hasDown {
			continue
		}
		find.doubtful[ident.PG(i)] = mask
		if n := bits.OnesCount32(mask); n > int(pg.Profile.M) {
			find.exposed = append(find.exposed, ident.PG(i))
		} else {
			find.worst = max(find.worst, n)
		}
	}
	if len(find.doubtful) == 0 {
		return nil
	}
	return find
}

// down reports whether a drive cannot be read now, but may return.
func (s *search) down(id ident.Drive) bool {
	d := s.view.Drives[id]
	return d != nil && d.State != cluster.DriveRemoved && !s.observed.Drive(id).Readable
}

// unreadable is a blob that can be read again when needed of the drives return.
type unreadable struct {
	metadata.BlobRef
	drives []uint32 // sorted
	needed int
}

// page returns the unreadable blobs among a step's rows after a cursor. next is empty at the end.
func (s *search) page(ctx context.Context, at step, after string) (found []unreadable, next string, err error) {
	read := s.damagedBlobs
	if at.kind == exposedRows {
		read = s.exposedBlobs
	}
	blobs, next, err := read(ctx, at.group, after)
	if err != nil {
		return nil, "", err
	}
	found = make([]unreadable, len(blobs))
	parallel.For(len(blobs), maxLookups, func(i int) { found[i] = s.judge(ctx, blobs[i]) })
	if err := ctx.Err(); err != nil { // an answer that was cut short says nothing
		return nil, "", err
	}
	return slices.DeleteFunc(found, func(u unreadable) bool { return u.needed <= 0 }), next, nil
}

func (s *search) isExposed(pg ident.PG) bool {
	_, yes := slices.BinarySearch(s.exposed, pg)
	return yes
}

// exposedBlobs reads a page of the blobs in the exposed PGs.
func (s *search) exposedBlobs(ctx context.Context, g ident.Group, after string) (_ []metadata.BlobRef, next string, _ error) {
	if len(s.exposed) == 0 {
		return nil, "", nil
	}
	a, err := s.deps.Router.GroupQuery(ctx, g, metadata.BlobsQuery(s.exposed, len(s.view.PGs), after, scanRows))
	if err != nil {
		return nil, "", err
	}
	return slices.DeleteFunc(a.Blobs, func(b metadata.BlobRef) bool { return !s.isExposed(b.Blob.PG) }), a.Next, nil
}

// damagedBlobs reads a page of the blobs with repair rows in the other PGs. Rows are ordered by the
// redundancy that is left, so it skips the many that an outage itself causes.
func (s *search) damagedBlobs(ctx context.Context, g ident.Group, after string) (blobs []metadata.BlobRef, next string, _ error) {
	a, err := s.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryRepair, After: after, Max: scanRows})
	if err != nil {
		return nil, "", err
	}
	next = a.Next
	for _, r := range a.Repairs {
		if int(r.Priority) >= s.worst && !r.Lost && a.Truncated {
			next = max(a.Next, metadata.LostRepairsCursor)
		}
		if first := bits.TrailingZeros32(r.Blob.Missing); int(r.Index) == first && !s.isExposed(r.Blob.PG) {
			blobs = append(blobs, blobOf(&r))
		}
	}
	return blobs, next, nil
}

// judge returns what a blob needs. It asks drives only about the slots that the map cannot decide.
func (s *search) judge(ctx context.Context, b metadata.BlobRef) unreadable {
	x := &b.Blob
	doubtful := s.doubtful[x.PG] &^ x.Missing
	if doubtful == 0 {
		return unreadable{}
	}
	u := unreadable{BlobRef: b, needed: bits.OnesCount32(doubtful|x.Missing) - int(x.M)}
	ambiguous := false // two drives that are down may each have one slot's shard
	for ; doubtful != 0 && u.needed > 0; doubtful &= doubtful - 1 {
		slot := uint8(bits.TrailingZeros32(doubtful))
		holders := s.view.PGs[x.PG].Holders(slot)
		if slices.ContainsFunc(holders, func(id ident.Drive) bool { return s.has(ctx, id, x, slot) }) {
			u.needed--
			continue
		}
		before := len(u.drives)
		for _, id := range holders {
			if s.down(id) {
				u.drives = append(u.drives, uint32(id))
			}
		}
		ambiguous = ambiguous || len(u.drives) > before+1
	}
	slices.Sort(u.drives)
	if u.drives = slices.Compact(u.drives); u.needed > len(u.drives) || (u.needed > 0 && ambiguous) {
		u.needed = len(u.drives)
	}
	return u
}

// has reports whether a drive says that it has a shard.
func (s *search) has(ctx context.Context, id ident.Drive, x *metadata.Blob, slot uint8) bool {
	if !s.observed.Drive(id).Readable || int(slot) >= len(x.Digests) {
		return false
	}
	d := s.view.Drives[id]
	ep, _ := s.deps.Dialer.Endpoint(d.Node, 0)
	info, err := ep.Stat(ctx, shard.Ref{Drive: id, Incarnation: d.Incarnation, Epoch: s.view.Epoch, Blob: x.ID, Index: slot}, false)
	return err == nil && info.State == shard.StateOK && info.Digest == x.Digests[slot]
}
