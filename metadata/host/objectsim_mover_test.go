package host_test

import (
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
)

const (
	passPage = 24 // rows
	maxSteps = 12 // no pass begins while more steps are waiting
)

// movePass is one scan of the metadata group for some moves, by the node that led the group when it began.
type movePass struct {
	*objects
	gw      *gateway
	due     []cluster.FinishedMove // those that have not failed
	unclean []ident.Drive
}

// movingShard is one shard of a batch.
type movingShard struct {
	move     cluster.FinishedMove
	ref      *metadata.BlobRef
	at       shardAt
	garbage  bool
	target   *disk
	write    bool // its bytes were read
	verify   bool
	verified bool
	lost     bool
	failed   bool
}

// runnable reports whether v has the move, and its target has not failed.
func runnable(v *cluster.View, id cluster.FinishedMove) bool {
	return v != nil && moveOf(v, id) != nil && !v.Drives[v.PGs[id.PG].Drives[id.Slot]].Failed()
}

// beginMovePass scans for the moves whose epoch every span has reached.
func (l *objects) beginMovePass() {
	gw := l.worker()
	if gw == nil || len(l.moves.steps) > maxSteps || len(unfinished(l.newest)) == 0 {
		return
	}
	l.sync(gw, func(v *cluster.View) {
		if v == nil {
			return
		}
		l.ask(gw, &metadata.Query{Op: metadata.QuerySpans}, func(a *metadata.Answer, err error) {
			if err != nil {
				return
			}
			fence := v.Epoch
			for _, sp := range a.Spans {
				if b := v.ByID[sp.Bucket]; b != nil && b.State != cluster.BucketCreating && !sp.Sealed && !l.lacks(guardMinEpoch) {
					fence = min(fence, sp.MinEpoch)
				}
			}
			p := &movePass{objects: l, gw: gw}
			p.due = slices.DeleteFunc(unfinished(v), func(id cluster.FinishedMove) bool { return id.Epoch > fence || !runnable(v, id) })
			p.page(metadata.QueryBlobs, "")
		})
	})
}

// page handles the next rows, and goes on when every target has answered. Garbage comes after the blobs.
func (p *movePass) page(op metadata.QueryOp, after string) {
	if len(p.due) == 0 {
		return
	}
	p.ask(p.gw, &metadata.Query{Op: op, After: after, Max: passPage}, func(a *metadata.Answer, err error) {
		if err != nil || p.gw.view == nil {
			return
		}
		for _, row := range a.Garbage {
			if row.Blob.K > 0 {
				a.Blobs = append(a.Blobs, metadata.BlobRef{Blob: row.Blob})
			}
		}
		batches := make([][]*movingShard, len(p.gateways))
		for i := range a.Blobs {
			for _, id := range p.due {
				if b := &a.Blobs[i]; b.Blob.PG == id.PG && live(p.gw.view, id.PG) {
					s := &movingShard{move: id, ref: b, at: shardAt{b.Blob.ID, id.Slot}, garbage: op == metadata.QueryGarbage}
					s.target = p.disks[p.gw.view.PGs[id.PG].Drives[id.Slot]-1]
					batches[s.target.node-1] = append(batches[s.target.node-1], s)
				}
			}
		}
		waiting := 1
		answered := func() {
			waiting--
			switch {
			case waiting > 0:
			case a.Truncated:
				p.page(op, a.Next)
			case op == metadata.QueryBlobs:
				p.page(metadata.QueryGarbage, "")
			default:
				p.finish()
			}
		}
		for i, shards := range batches {
			if len(shards) > 0 {
				waiting++
				p.send(p.gateways[i], shards, answered)
			}
		}
		answered()
	})
}

// send has a target node handle a batch. The pass ends without a word if that node crashes.
func (p *movePass) send(to *gateway, shards []*movingShard, answered func()) {
	b := &moveBatch{objects: p.objects, gw: to, shards: shards}
	b.reply = p.gw.unlessCrashed(func() {
		p.unclean = append(p.unclean, b.unclean...)
		for _, s := range shards {
			if s.failed || p.w.Cut(to.id, p.gw.id) {
				p.due = slices.DeleteFunc(p.due, func(id cluster.FinishedMove) bool { return id == s.move })
			}
		}
		p.reportLost(shards, answered)
	})
	if !p.w.Cut(p.gw.id, to.id) {
		p.later(to, b.begin)
	}
}

// reportLost makes repair rows for the shards that cannot be rebuilt, so that their moves can end.
func (p *movePass) reportLost(shards []*movingShard, then func()) {
	waiting := 1
	done := func() {
		waiting--
		if waiting == 0 {
			then()
		}
	}
	for _, s := range shards {
		if !s.lost {
			continue
		}
		waiting++
		report := metadata.Report{Key: s.ref.Key, Version: s.ref.Version, Blob: s.at.blob, Index: s.at.index}
		cmd := &metadata.Command{Op: metadata.OpReportBad, Bucket: s.ref.Bucket, Generation: 1, Key: s.ref.Key, Reports: []metadata.Report{report}}
		p.command(p.gw, nil, cmd, func(res *metadata.Result, err error) {
			if err == nil && res.Code == 0 {
				done()
			}
		})
	}
	done()
}

func (p *movePass) finish() {
	cmd := &cluster.Command{Op: cluster.OpFinishMoves, Group: metaGroup, Finished: p.due}
	if !p.lacks(guardSweep) {
		cmd.DriveIDs = slices.Compact(slices.Sorted(slices.Values(p.unclean)))
	}
	p.exec(p.gw, cmd, func(res *cluster.CommandResult, err error) {
		if err == nil && res.Code == 0 {
			p.moves.did[movesFinished] += len(cmd.Finished)
		}
	})
}

// moveBatch is one request on the target node. Anything may happen between its steps: read, write, verify and delete.
type moveBatch struct {
	*objects
	gw      *gateway
	shards  []*movingShard
	unclean []ident.Drive
	reply   func()
}

func (b *moveBatch) begin() {
	if slices.ContainsFunc(b.shards, func(s *movingShard) bool { return !runnable(b.gw.view, s.move) }) {
		b.sync(b.gw, func(*cluster.View) { b.read() })
	} else {
		b.read()
	}
}

func (b *moveBatch) read() {
	v := b.gw.view
	for _, s := range b.shards {
		if !runnable(v, s.move) || v.PGs[s.move.PG].Drives[s.move.Slot] != s.target.id || !b.answers(b.gw, v, s.target) {
			s.failed = true
			continue
		}
		if !b.lacks(guardDeleteFence) {
			s.target.minDelete = max(s.target.minDelete, s.move.Epoch)
		}
		switch have := s.target.shards[s.at]; {
		case s.garbage:
			b.seen.collected[s.at.blob], s.verified = true, true // nothing to copy
		case have != nil && !have.durable:
			s.failed = true
		case have != nil && !b.hasOldCopy(v, s):
		case have.good(s.at):
			s.verify = true
		default:
			b.fetch(v, s)
		}
	}
	b.later(b.gw, b.write)
}

// hasOldCopy reports whether a source has the shard. One that does not answer is left to a sweep.
func (b *moveBatch) hasOldCopy(v *cluster.View, s *movingShard) (has bool) {
	for _, id := range moveOf(v, s.move).Sources {
		if d := b.disks[id-1]; !b.answers(b.gw, v, d) {
			b.unclean = append(b.unclean, id)
		} else if d.shards[s.at] != nil {
			has = true
		}
	}
	return has
}

// fetch reads the shard from a source, or k other shards from their holders.
func (b *moveBatch) fetch(v *cluster.View, s *movingShard) {
	x := &s.ref.Blob
	own, got, away := b.survey(b.gw, v, x, s.at.index)
	switch {
	case own:
		s.write = true
		b.count(shardCopied)
	case got >= int(x.K):
		s.write = true
		b.count(shardDecoded)
	case got+away < int(x.K) && v.Epoch == b.newest.Epoch: // the mover reads the map to be sure
		s.lost = true
		b.unclean = append(b.unclean, moveOf(v, s.move).Sources...)
	default:
		s.failed = true
	}
}

func (b *moveBatch) write() {
	for _, s := range b.shards {
		switch {
		case !s.write:
		case s.target.away:
			s.failed = true
		case s.target.shards[s.at].good(s.at): // by another pass or by repair
			s.verify = true
		default:
			s.verify = true
			copied := b.store(s.target, &s.ref.Blob, s.at.index, s.ref.Bucket, s.ref.Key)
			if !b.heal.checked && b.chance(3) {
				copied.digest++
				b.moves.spoiled[s.at] = true
			}
		}
	}
	b.later(b.gw, b.verify)
}

func (b *moveBatch) verify() {
	for _, s := range b.shards {
		switch {
		case !s.verify:
		case b.lacks(guardVerify) || (!s.target.away && s.target.shards[s.at].good(s.at)):
			s.verified = true
		default:
			s.failed = true
			if !s.target.away && s.target.shards[s.at] != nil {
				b.count(shardBadCopy)
			}
		}
	}
	b.sync(b.gw, b.deleteOldCopies)
}

func (b *moveBatch) deleteOldCopies(v *cluster.View) {
	for _, s := range b.shards {
		if !s.verified {
			continue
		}
		if !runnable(v, s.move) {
			s.failed = true
			continue
		}
		for _, id := range moveOf(v, s.move).Sources {
			if !b.deleteCopy(b.gw, v, b.disks[id-1], s.at, oldCopyDeleted) {
				b.unclean = append(b.unclean, id)
			}
		}
	}
	b.later(b.gw, b.reply)
}

// deleteCopy deletes a shard by the authority of a view, and reports whether that is known to be done. A delete that
// timed out may arrive much later.
func (l *objects) deleteCopy(gw *gateway, v *cluster.View, d *disk, at shardAt, event moveEvent) bool {
	if !l.answers(gw, v, d) {
		return false
	}
	inc := d.inc
	arrive := func() bool {
		switch {
		case d.away || d.inc != inc:
			return false
		case v.Epoch < d.minDelete:
			l.count(deleteFenced)
			return false
		case d.shards[at] != nil:
			l.count(event)
			delete(d.shards, at)
		}
		return true
	}
	if !l.heal.checked && l.chance(10) {
		l.moves.deletes = append(l.moves.deletes, func() { arrive() })
		return false
	}
	return arrive()
}

// sweep removes the misplaced shards of a drive, if the map asks for that or if it is the periodic pass. It reports
// whether it began.
func (l *objects) sweep(d *disk, periodic bool) bool {
	gw := l.gateways[d.node-1]
	if gw.view == nil || d.away || (!periodic && gw.view.Drives[d.id].Sweep == d.swept) {
		return false
	}
	request := gw.view.Drives[d.id].Sweep
	l.ask(gw, &metadata.Query{Op: metadata.QueryBlobs}, func(a *metadata.Answer, err error) {
		if err != nil {
			return
		}
		l.sync(gw, func(v *cluster.View) {
			if v == nil || d.away {
				return
			}
			found := l.secureMisplaced(gw, v, d, a.Blobs)
			l.later(gw, func() {
				l.sync(gw, func(v *cluster.View) {
					if v != nil && l.removeMisplaced(gw, v, d, found) {
						d.swept = max(d.swept, request)
					}
				})
			})
		})
	})
	return true
}

// misplaced is a shard on a drive that does not hold its slot.
type misplaced struct {
	pg       ident.PG
	at       shardAt
	verified *cluster.Drive // the slot's drive, if it has a good copy or this one is bad
}

// secureMisplaced finds a drive's misplaced shards, and copies each to the drive of its slot if that has no good copy.
func (l *objects) secureMisplaced(gw *gateway, v *cluster.View, d *disk, blobs []metadata.BlobRef) (found []misplaced) {
	for i := range blobs {
		b, pg := &blobs[i], &v.PGs[blobs[i].Blob.PG]
		for index := range uint8(len(pg.Drives)) {
			m := misplaced{pg: pg.ID, at: shardAt{b.Blob.ID, index}}
			here, to := d.shards[m.at], l.disks[pg.Drives[index]-1]
			if here == nil || !here.durable || slices.Contains(pg.Holders(index), d.id) {
				continue
			}
			if l.answers(gw, v, to) {
				if here.good(m.at) && !to.shards[m.at].good(m.at) && pg.Move(index) == nil {
					l.store(to, &b.Blob, index, b.Bucket, b.Key)
				}
				if to.shards[m.at].good(m.at) || !here.good(m.at) {
					m.verified = v.Drives[to.id]
				}
			}
			found = append(found, m)
		}
	}
	return found
}

// removeMisplaced reports whether no misplaced shard is left.
func (l *objects) removeMisplaced(gw *gateway, v *cluster.View, d *disk, found []misplaced) (clean bool) {
	clean = true
	for _, m := range found {
		switch to := m.verified; {
		case !live(v, m.pg), slices.Contains(v.PGs[m.pg].Holders(m.at.index), d.id):
		case to == nil || !v.Placed(m.pg, m.at.index, to.ID, to.Incarnation) || v.Drives[to.ID].Failed():
			clean = false
		case !l.deleteCopy(gw, v, d, m.at, shardSwept):
			clean = false
		}
	}
	return clean
}
