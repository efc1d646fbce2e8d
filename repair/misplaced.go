package repair

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// misplacedShard is a shard of a known blob on a drive that does not hold its slot.
type misplacedShard struct {
	info *shard.Info
	blob *metadata.Blob
	row  *metadata.BlobRef // nil if the blob is garbage
	// verified is the slot's drive, once its copy was read and found right.
	verified *cluster.Drive
}

// misplacedIn reports whether v has the shard's slot, and the shard's drive is not one of its holders.
func (s *misplacedShard) misplacedIn(v *cluster.View) bool {
	pg, index := int(s.blob.PG), s.info.Index
	return pg < len(v.PGs) && int(index) < len(v.PGs[pg].Drives) && int(index) < len(s.blob.Digests) &&
		!slices.Contains(v.PGs[pg].Holders(index), s.info.Drive)
}

// misplaced deletes the listed shards that moves have left on this drive. a has the rows of their blobs.
func (p *orphanPass) misplaced(ctx context.Context, list []shard.Info, a *metadata.Answer) error {
	rows := make(map[ident.ID]misplacedShard, len(list))
	for i := range a.Blobs {
		rows[a.Blobs[i].Blob.ID] = misplacedShard{blob: &a.Blobs[i].Blob, row: &a.Blobs[i]}
	}
	for i := range a.Garbage { // neither garbage collection nor a reader looks for these here
		rows[a.Garbage[i].Blob.ID] = misplacedShard{blob: &a.Garbage[i].Blob}
	}
	var found []*misplacedShard
	v := p.w.deps.Source.View()
	for i := range list {
		s, ok := rows[list[i].Blob]
		s.info = &list[i]
		if ok && s.misplacedIn(v) {
			found = append(found, &s)
		}
	}
	if len(found) == 0 {
		return nil
	}
	v, err := p.w.deletionView(ctx)
	if err != nil {
		return err
	}
	var g errgroup.Group
	g.SetLimit(verifyParallel)
	for _, s := range found {
		if s.row != nil && s.misplacedIn(v) {
			g.Go(func() error { return p.secure(ctx, v, s) })
		}
	}
	err = g.Wait()
	return cmp.Or(p.removeMisplaced(ctx, found), err)
}

// secure has the slot's drive verify its copy of a misplaced shard. If that drive has no good copy, it gets this one.
func (p *orphanPass) secure(ctx context.Context, v *cluster.View, s *misplacedShard) error {
	w := p.w
	index := s.info.Index
	pg := &v.PGs[s.blob.PG]
	d := v.Drives[pg.Drives[index]]
	if d == nil || d.Failed() || !w.deps.Alive(d.Node) || !w.drives.Health(d.ID).Admit(blob.Writes) {
		return nil
	}
	check := func() shard.State {
		if !w.pace(ctx, d.ID, int64(s.info.Length), whole) {
			return shard.StateUnknown
		}
		info, err := w.stat(ctx, s.row, index, d, true)
		w.note(ctx, d.ID, blob.Writes, err)
		return w.Judge(s.row, index, info, err)
	}
	state := check()
	if (state == shard.StateMissing || state == shard.StateCorrupt) && pg.Move(index) == nil {
		err := p.restore(ctx, s, d)
		if oerr.IsCorrupt(err) { // this copy is bad too
			return w.Report(ctx, s.row.Bucket, []metadata.Report{{Key: s.row.Key, Version: s.row.Version, Blob: s.blob.ID, Index: index}})
		}
		if err != nil {
			return err
		}
		state = check()
	}
	if state == shard.StateOK {
		s.verified = d
	}
	return nil
}

// restore copies a misplaced shard to the drive of its slot. If the shard has a repair row, repair then finds it there.
func (p *orphanPass) restore(ctx context.Context, s *misplacedShard, to *cluster.Drive) error {
	geo, err := geometry(s.blob)
	if err != nil {
		return err
	}
	w, limit := p.w, byLength(rebuildTimeout, geo.ShardLen())
	c := blob.Copy{Blob: s.blob, Spec: s.info.Spec, Timeout: limit, Span: read.RebuildSpan,
		To: w.drives.Endpoint(to.Node, geo.ShardLen(), "repair")}
	c.Spec.Ref, c.Spec.Length = w.ref(s.blob, s.info.Index, to), uint64(geo.ShardLen())
	c.From(p.ep, s.info.Ref, func(ctx context.Context, n int) (*blob.Buffer, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		buf, err := w.deps.Pool.Get(ctx, n)
		return &blob.Buffer{Buf: buf}, err
	})
	return c.Run(ctx)
}

// removeMisplaced deletes the shards that are misplaced in the current map and that are garbage or verified elsewhere.
//
// The deletes carry that map's epoch. If a slot moves back to this drive meanwhile, the move fences the drive against
// older epochs before it counts on the copy here.
func (p *orphanPass) removeMisplaced(ctx context.Context, found []*misplacedShard) error {
	ctx, cancel := context.WithTimeout(ctx, deleteWindow)
	defer cancel()
	v, err := p.w.deletionView(ctx)
	if err != nil {
		return err
	}
	var refs []shard.Ref
	for _, s := range found {
		switch d := s.verified; {
		case !s.misplacedIn(v):
		case s.row == nil || (d != nil && v.Placed(s.blob.PG, s.info.Index, d.ID, d.Incarnation) && !v.Drives[d.ID].Failed()):
			ref := s.info.Ref
			ref.Epoch = v.Epoch
			refs = append(refs, ref)
		default:
			p.unfinished = true
		}
	}
	return cmp.Or(p.ep.Delete(ctx, refs)...)
}
