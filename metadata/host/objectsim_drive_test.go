package host_test

import (
	"encoding/binary"
	"maps"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
)

// shardAt names a shard; it is on the drive that the placement group has at its index.
type shardAt struct {
	blob  ident.ID
	index uint8
}

func (a shardAt) compare(b shardAt) int {
	if c := a.blob.Compare(b.blob); c != 0 {
		return c
	}
	return int(a.index) - int(b.index)
}

// simShard is a shard with what its header says.
type simShard struct {
	durable bool // else a stream is open: a crash of the node loses it, and nobody may count on it
	digest  uint64
	bucket  ident.ID
	key     string
	node    ident.Node // who wrote it
	start   ident.ID
	stray   bool // on a drive that lost the slot before the shard was written or committed, so a move may miss it
}

// good says whether there is a shard, and it is as it was committed.
func (s *simShard) good(at shardAt) bool { return s != nil && s.durable && s.digest == digestOf(at) }

// disk is one drive's shards.
type disk struct {
	id     ident.Drive
	node   ident.Node
	inc    ident.Incarnation
	away   bool // answers nothing
	wiping bool // formatted, group 0 does not know yet
	shards map[shardAt]*simShard
	// minDelete is the map epoch below which deletes are refused. The real fence is lost in a crash, and deletes expire instead.
	minDelete uint64
	swept     uint64 // the last Drive.Sweep that left nothing
}

// crash loses what was not synced.
func (d *disk) crash() {
	maps.DeleteFunc(d.shards, func(_ shardAt, s *simShard) bool { return !s.durable })
}

func (d *disk) list() []shardAt {
	return slices.SortedFunc(maps.Keys(d.shards), shardAt.compare)
}

// reach says whether a node gets an answer from a drive.
func (l *objects) reach(from ident.Node, d *disk) bool {
	return !d.away && (from == d.node || !l.w.Cut(from, d.node) && !l.w.Cut(d.node, from))
}

// diskOf is where a view has a shard, if that is the drive's present incarnation: another one refuses the caller.
func (l *objects) diskOf(v *cluster.View, pg ident.PG, index uint8) (d *disk, current bool) {
	if !live(v, pg) {
		return nil, false
	}
	id := v.PGs[pg].Drives[index]
	d = l.disks[id-1]
	return d, v.Drives[id].Incarnation == d.inc && !d.wiping
}

// live reports whether a view has drives for a placement group.
func live(v *cluster.View, pg ident.PG) bool {
	return int(pg) < len(v.PGs) && v.PGs[pg].State != cluster.PGRetired
}

// stray reports whether a drive has lost a slot.
func (l *objects) stray(d *disk, pg ident.PG, index uint8) bool {
	holder, _ := l.diskOf(l.newest, pg, index)
	return holder != d
}

// answers says whether a node can use a drive by its view.
func (l *objects) answers(gw *gateway, v *cluster.View, d *disk) bool {
	return v.Drives[d.id].Incarnation == d.inc && !d.wiping && l.reach(gw.id, d)
}

// good says whether the drive of its slot has the shard as it was committed, whoever asks.
func (l *objects) good(pg ident.PG, at shardAt) bool {
	return l.disks[l.newest.PGs[pg].Drives[at.index]-1].shards[at].good(at)
}

// store writes a shard that was copied or reconstructed.
func (l *objects) store(d *disk, x *metadata.Blob, index uint8, bucket ident.ID, key string) *simShard {
	at := shardAt{x.ID, index}
	d.shards[at] = &simShard{durable: true, digest: digestOf(at), bucket: bucket, key: key, node: x.WriterNode, start: x.WriterStart,
		stray: l.stray(d, x.PG, index)}
	return d.shards[at]
}

// survey looks for a blob's shards on their holders, to make one of them. It returns whether a source has that shard
// itself, how many others can be read, and how many may exist besides.
func (l *objects) survey(gw *gateway, v *cluster.View, x *metadata.Blob, wanted uint8) (own bool, got, away int) {
	for index := range x.K + x.M {
		at, holders := shardAt{x.ID, index}, v.PGs[x.PG].Holders(index)
		if index == wanted {
			holders = holders[:len(holders)-1]
		}
		found := slices.ContainsFunc(holders, func(id ident.Drive) bool {
			return l.answers(gw, v, l.disks[id-1]) && l.disks[id-1].shards[at].good(at)
		})
		unknown := slices.ContainsFunc(holders, func(id ident.Drive) bool { return !l.answers(gw, v, l.disks[id-1]) })
		switch {
		case found && index == wanted:
			own = true
		case found:
			got++
		case unknown && index == wanted:
			away += int(x.K)
		case unknown:
			away++
		}
	}
	return own, got, away
}

func digestOf(at shardAt) uint64 {
	return binary.BigEndian.Uint64(at.blob[:]) ^ binary.BigEndian.Uint64(at.blob[8:])<<8 ^ uint64(at.index)
}

// seal makes an open stream's shard durable; false when the stream was cancelled or lost meanwhile.
func (d *disk) seal(at shardAt) bool {
	s := d.shards[at]
	if s == nil {
		return false
	}
	s.durable = true
	return true
}

// lose is a durable shard's end that no rule allows for: the blob has one shard less until repair has seen it.
func (l *objects) lose(d *disk, at shardAt) {
	if d.shards[at].durable {
		l.seen.lost[at] = true
	}
	delete(d.shards, at)
}

// harm does to a drive what drives do.
func (l *objects) harm() {
	d, _ := pick(l, l.disks)
	switch n := l.rng.IntN(10); {
	case d.wiping:
	case n < 4:
		d.away = !d.away
	case n < 7:
		if at, ok := pick(l, d.list()); ok {
			l.lose(d, at)
			if l.chance(30) {
				l.loseMore(at.blob)
			}
		}
	case int(d.id) > l.w.Nodes():
		for _, at := range d.list() {
			l.lose(d, at)
		}
		d.wiping, d.away = true, true
		l.did[didWipe]++
		l.renew(d, &cluster.Drive{ID: d.id, Incarnation: d.inc + 1, UUID: l.id(), State: cluster.DriveActive})
	}
}

// loseMore damages a blob beyond what one drive does.
func (l *objects) loseMore(blob ident.ID) {
	for _, d := range l.disks {
		for _, at := range d.list() {
			if at.blob == blob && l.chance(70) {
				l.lose(d, at)
			}
		}
	}
}

// renew gives a wiped drive its new incarnation, however often it takes.
func (l *objects) renew(d *disk, to *cluster.Drive) {
	gw, _ := pick(l, l.gateways)
	l.exec(gw, &cluster.Command{Op: cluster.OpDriveState, Drive: to}, func(res *cluster.CommandResult, err error) {
		if err == nil && res.Code == 0 && d.inc < to.Incarnation { // an answer may come when the drive was wiped once more
			d.inc, d.wiping, d.away = to.Incarnation, false, false
			l.tasks = append(l.tasks, l.raiseMinEpoch)
		}
	})
	l.tasks = append(l.tasks, func() {
		if d.wiping && d.inc < to.Incarnation {
			l.renew(d, to)
		}
	})
}
