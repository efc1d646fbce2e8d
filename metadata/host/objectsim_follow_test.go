package host_test

import (
	"math/bits"
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata"
)

// rebase brings a put whose commit was refused for its epoch to the newest map: its shards follow their slots. It calls
// done with false if the map is not newer or no write quorum is left.
func (p *put) rebase(done func(ok bool)) {
	l := p.l
	for i, s := range p.streams {
		if s == streamOpen {
			l.cancelStream(p, i)
			p.streams[i] = streamFailed
		}
	}
	l.sync(p.gw, func(v *cluster.View) {
		if v == nil || v.Epoch <= p.blob.Epoch {
			done(false)
			return
		}
		if state := v.PGs[p.blob.PG].State; state == cluster.PGRetired || (state == cluster.PGClosing && !l.lacks(guardClosed)) {
			l.count(putRefusedClosed)
			done(false)
			return
		}
		p.blob.Epoch, p.blob.Missing = v.Epoch, 0
		for i := range p.streams {
			if !p.follow(v, i) {
				p.streams[i] = streamFailed
				p.blob.Missing |= 1 << i
			}
		}
		done(len(p.streams)-bits.OnesCount32(p.blob.Missing) >= erasure.Profile{K: p.blob.K, M: p.blob.M}.WriteQuorum())
	})
}

// follow copies a shard to the drive that has its slot in v, and reports whether it counts as acknowledged there.
func (p *put) follow(v *cluster.View, i int) bool {
	l, at := p.l, p.at(i)
	from, to := p.disks[i], l.disks[v.PGs[p.blob.PG].Drives[i]-1]
	acked := p.streams[i] == streamAcked && v.Current(from.id, p.incs[i])
	if from == to {
		return acked
	}
	p.disks[i], p.incs[i] = to, to.inc
	if acked = acked && l.answers(p.gw, v, from) && from.shards[at].good(at) && l.answers(p.gw, v, to); acked {
		l.store(to, &p.blob, at.index, p.b.id, p.key)
		l.count(putFollowed)
	}
	if l.answers(p.gw, v, from) && v.Epoch >= from.minDelete {
		delete(from.shards, at)
	} else if s := from.shards[at]; s != nil {
		s.stray = true
	}
	return acked
}

// beginRead reads a shard of some blobs. Time passes between any two holders.
func (l *objects) beginRead(gw *gateway) {
	l.ask(gw, &metadata.Query{Op: metadata.QueryBlobs}, func(a *metadata.Answer, err error) {
		if err != nil || gw.view == nil {
			return
		}
		for range min(len(a.Blobs), 3) {
			b := &a.Blobs[l.rng.IntN(len(a.Blobs))].Blob
			if index := uint8(l.rng.IntN(len(b.Digests))); b.Missing>>index&1 == 0 {
				if v := l.anyView(gw); live(v, b.PG) {
					l.readShard(gw, v, b.PG, shardAt{b.ID, index}, v.PGs[b.PG].Holders(index))
				}
			}
		}
	})
}

// readShard asks the holders in order. If all answer and none has the shard, the map must be old.
func (l *objects) readShard(gw *gateway, v *cluster.View, pg ident.PG, at shardAt, holders []ident.Drive) {
	d := l.disks[holders[0]-1]
	switch {
	case !l.answers(gw, v, d), l.seen.lost[at], l.seen.collected[at.blob], l.moves.spoiled[at]:
	case d.shards[at].good(at):
		if len(holders) > 1 {
			l.count(readFromSource)
		}
	case len(holders) > 1:
		l.later(gw, func() { l.readShard(gw, v, pg, at, holders[1:]) })
	case v.Epoch == l.newest.Epoch:
		l.w.Failf("invariant 5: a reader finds shard %d of blob %s on none of its holders %v", at.index, at.blob, v.PGs[pg].Holders(at.index))
	default:
		l.count(readOnOldMap)
		l.sync(gw, func(v *cluster.View) {
			if v != nil && live(v, pg) {
				l.readShard(gw, v, pg, at, v.PGs[pg].Holders(at.index))
			}
		})
	}
}

// held reports whether a good copy of a shard is where a reader or a move will look for it. A blob that was placed after
// a move began may be past the scan, so only the target counts.
func (l *objects) held(b *metadata.Blob, at shardAt) bool {
	pg := &l.newest.PGs[b.PG]
	if l.moves != nil && l.moves.spoiled[at] { // the sweep replaces a bad copy by a misplaced one
		return slices.ContainsFunc(l.disks, func(d *disk) bool { return d.shards[at].good(at) })
	}
	if m := pg.Move(at.index); m == nil || m.Epoch <= b.Epoch {
		return l.good(b.PG, at)
	}
	return slices.ContainsFunc(pg.Holders(at.index), func(id ident.Drive) bool { return l.disks[id-1].shards[at].good(at) })
}
