package host_test

import (
	"maps"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// worker is the gateway process on the node that leads the metadata group: it works on what is in the group's rows.
func (l *objects) worker() *gateway {
	lead := l.w.Leader(metaGroup)
	if lead == 0 {
		return nil
	}
	if gw := l.gateways[lead-1]; gw.registered && gw.view != nil && gw.view.Formed {
		return gw
	}
	return nil
}

// spanOf is a bucket's span by its id; spans of this simulation are of generation 1.
func spanOf(bucket ident.ID) *target { return &target{bucket, 1} }

// verify asks the drives for every shard that rows say is there, and reports those that are missing.
func (l *objects) verify() {
	gw := l.worker()
	if gw == nil {
		return
	}
	l.ask(gw, &metadata.Query{Op: metadata.QueryBlobs}, func(a *metadata.Answer, err error) {
		if err != nil {
			return
		}
		for i := range a.Blobs {
			b := &a.Blobs[i]
			cmd := &metadata.Command{Op: metadata.OpReportBad, Bucket: b.Bucket, Generation: 1, Key: b.Key}
			for index := range uint8(len(b.Blob.Digests)) {
				at := shardAt{b.Blob.ID, index}
				d, current := l.diskOf(gw.view, b.Blob.PG, index)
				if b.Blob.Missing>>index&1 == 1 || !current || !l.reach(gw.id, d) || gw.view.PGs[b.Blob.PG].Move(index) != nil {
					continue
				}
				if !d.shards[at].good(at) {
					cmd.Reports = append(cmd.Reports, metadata.Report{Key: b.Key, Version: b.Version, Blob: at.blob, Index: index})
				}
			}
			if len(cmd.Reports) > 0 {
				l.did[didReport]++
				l.command(gw, nil, cmd, func(*metadata.Result, error) {})
			}
		}
	})
}

// rebuildJob is a repair row that was read; it is worked on at any time later.
type rebuildJob struct {
	gw  *gateway
	row metadata.RepairRow
}

// maxJobs is how many rows are worked on at a time.
const maxJobs = 200

func (l *objects) repair() {
	gw := l.worker()
	if gw == nil || len(l.jobs) > 0 {
		return
	}
	l.ask(gw, &metadata.Query{Op: metadata.QueryRepair}, func(a *metadata.Answer, err error) {
		if err != nil || len(l.jobs) > 0 {
			return
		}
		for i := range a.Repairs[:min(len(a.Repairs), maxJobs)] {
			if !a.Repairs[i].Lost || l.moves != nil { // a sweep can bring a lost shard back
				l.jobs = append(l.jobs, &rebuildJob{gw, a.Repairs[i]})
			}
		}
	})
}

// runJob asks the row's drive first, and rebuilds the shard from k others if they are there.
func (l *objects) runJob(j *rebuildJob) {
	l.jobs = slices.DeleteFunc(l.jobs, func(x *rebuildJob) bool { return x == j })
	gw, row := j.gw, &j.row
	x := &row.Blob
	at := shardAt{x.ID, row.Index}
	if gw.view == nil || !gw.view.Formed {
		return
	}
	v := l.anyView(gw)
	d, current := l.diskOf(v, x.PG, row.Index)
	if !current || !l.reach(gw.id, d) {
		return
	}
	if d.shards[at].good(at) {
		l.land(gw, spanOf(row.Bucket), row.Key, x.PG, d, at)
		return
	}
	switch own, got, away := l.survey(gw, v, x, row.Index); {
	case own || got >= int(x.K):
		l.store(d, x, row.Index, row.Bucket, row.Key)
		l.did[didRebuild]++
		l.land(gw, spanOf(row.Bucket), row.Key, x.PG, d, at)
	case got+away < int(x.K) && (l.moves == nil || v.Epoch == l.newest.Epoch): // with moves, repair reads the map to be sure
		l.did[didLost]++
		l.command(gw, nil, &metadata.Command{Op: metadata.OpRepairDone, Bucket: row.Bucket,
			Repairs: []metadata.RepairOutcome{{Blob: x.ID, Index: row.Index, State: metadata.RepairLost}}}, func(*metadata.Result, error) {})
	}
}

// collectGarbage removes the shards of garbage blobs from their drives. A row goes when every drive has answered.
func (l *objects) collectGarbage() {
	gw := l.worker()
	if gw == nil {
		return
	}
	l.ask(gw, &metadata.Query{Op: metadata.QueryGarbage}, func(a *metadata.Answer, err error) {
		if err != nil {
			return
		}
		collect := func(v *cluster.View) {
			for i := range a.Garbage {
				row := &a.Garbage[i]
				if v == nil || !l.removeBlob(gw, v, &row.Blob) {
					continue
				}
				l.did[didGarbage]++
				l.command(gw, nil, &metadata.Command{Op: metadata.OpGarbageDone, Bucket: row.Bucket, Blobs: []ident.ID{row.Blob.ID}}, func(*metadata.Result, error) {})
			}
		}
		if l.moves == nil {
			collect(gw.view)
		} else {
			l.sync(gw, collect)
		}
	})
}

// removeBlob removes all shards and open streams of a blob, of which only the id may be known; false when a drive did
// not answer.
func (l *objects) removeBlob(gw *gateway, v *cluster.View, x *metadata.Blob) (all bool) {
	all, l.seen.collected[x.ID] = true, true
	remove := func(d *disk, at shardAt) {
		if !l.reach(gw.id, d) || v.Epoch < d.minDelete {
			all = false
			return
		}
		delete(d.shards, at)
	}
	if x.K > 0 && live(v, x.PG) {
		for index := range x.K + x.M {
			for _, id := range v.PGs[x.PG].Holders(index) {
				remove(l.disks[id-1], shardAt{x.ID, index})
			}
		}
		return all
	}
	widest := slices.MaxFunc(v.PGs, func(a, b cluster.PG) int { return a.Profile.N() - b.Profile.N() })
	for _, d := range l.disks {
		for index := range uint8(widest.Profile.N()) {
			remove(d, shardAt{x.ID, index})
		}
	}
	return all
}

// collectOrphans looks at every shard on the node's drives: what nothing references and its writer disowns is abandoned
// through the key's group, and then removed.
func (l *objects) collectOrphans(gw *gateway) {
	if gw.view == nil || !gw.view.Formed {
		return
	}
	bySpan := map[ident.ID][]*found{}
	for _, d := range l.disks {
		if d.node != gw.id || d.away {
			continue
		}
		for _, at := range d.list() {
			if s := d.shards[at]; s.durable {
				bySpan[s.bucket] = append(bySpan[s.bucket], &found{d, at, s})
			}
		}
	}
	for _, bucket := range slices.SortedFunc(maps.Keys(bySpan), ident.ID.Compare) {
		l.examine(gw, bucket, bySpan[bucket])
	}
}

// found is a shard whose header was read.
type found struct {
	d  *disk
	at shardAt
	s  *simShard
}

func (l *objects) examine(gw *gateway, bucket ident.ID, list []*found) {
	b := spanOf(bucket)
	q := &metadata.Query{Op: metadata.QueryReferenced, Bucket: b.id, Generation: b.gen}
	for _, f := range list {
		q.Blobs = append(q.Blobs, f.at.blob)
	}
	l.ask(gw, q, func(a *metadata.Answer, err error) {
		for i, f := range list {
			switch {
			case oerr.Is(err, oerr.NoSuchBucket): // its id is never used again: no commit can come
				l.removeOrphan(f)
			case err != nil || a.Referenced[i] || !l.disowned(gw, f.at.blob, f.s):
			default:
				l.abandon(gw, b, f)
			}
		}
	})
}

func (l *objects) abandon(gw *gateway, b *target, f *found) {
	l.command(gw, nil, &metadata.Command{Op: metadata.OpAbandon, Bucket: b.id, Generation: b.gen, Key: f.s.key, Blobs: []ident.ID{f.at.blob}},
		func(res *metadata.Result, err error) {
			switch {
			case err != nil || res.Code != 0:
			case res.Live[0]:
				l.did[didLive]++
			default:
				l.removeOrphan(f)
			}
		})
}

func (l *objects) removeOrphan(f *found) {
	if !f.d.away && f.d.shards[f.at] == f.s {
		l.did[didOrphan]++
		l.seen.collected[f.at.blob] = true
		delete(f.d.shards, f.at)
	}
}

// disowned asks the process that wrote the shard; when it cannot be reached, a newer start id in group 0 says the same.
func (l *objects) disowned(gw *gateway, blob ident.ID, s *simShard) bool {
	by := l.gateways[s.node-1]
	if by == gw || !l.w.Cut(gw.id, by.id) && !l.w.Cut(by.id, gw.id) {
		return by.start != s.start || !by.inflight[blob]
	}
	return l.newest.Nodes[s.node].StartID != s.start
}
