package blob

import (
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Holders returns the first drive to ask for each shard of a blob. Others follow in Target.Next.
//
// While a slot moves, its shard may be on a source of the move or on its target, and may change
// places during the search. A move copies a shard before it deletes the old copy. So the invariant
// is that every source in the order is followed, sooner or later, by the target.
func (d *Drives) Holders(v *cluster.View, b *metadata.Blob) ([]Target, error) {
	targets, err := d.Targets(v, b.PG, b.ID, int(b.K)+int(b.M))
	if err != nil {
		return nil, err
	}
	for _, m := range v.PGs[b.PG].Moves {
		targets[m.Slot] = d.Search(v, b, m.Slot, b.Epoch < m.Epoch)[0]
	}
	return targets, nil
}

// Search lists and links the holders of one shard, whose slot v must have. With sourcesFirst, which
// suits a blob that is older than its slot's move, the healthy sources come before the target. The
// other sources are a last resort.
func (d *Drives) Search(v *cluster.View, b *metadata.Blob, index uint8, sourcesFirst bool) []Target {
	pg := &v.PGs[b.PG]
	to, m := d.Target(v, v.Drives[pg.Drives[index]], b.ID, index), pg.Move(index)
	if m == nil {
		return []Target{to}
	}
	var first, last []Target
	now := time.Now()
	for _, id := range m.Sources {
		drive := v.Drives[id]
		if drive == nil || drive.State == cluster.DriveRemoved {
			continue
		}
		t := d.Target(v, drive, b.ID, index)
		t.Source = true
		if sourcesFirst && t.Prompt(now) && !drive.Failed() {
			first = append(first, t)
		} else {
			last = append(last, t)
		}
	}
	if len(last) > 0 {
		last = append(last, to)
		last[0].LastResort = true
	}
	order := slices.Concat(first, []Target{to}, last)
	for i := range order {
		order[i].Moving = b.Epoch < m.Epoch
		if i > 0 {
			order[i-1].Next = &order[i]
		}
	}
	return order
}

// Damaged reports whether a read's error shows a missing or corrupt shard. A source need not have
// the shard, and the target of a move need not have it yet.
func (t *Target) Damaged(err error) bool {
	return oerr.IsCorrupt(err) || (oerr.Is(err, oerr.ShardMissing) && !t.Source && !t.Moving)
}

// IsAnswer reports whether err is a drive's own word that a shard is missing or corrupt. After any
// other error the drive may still have a good copy.
func IsAnswer(err error) bool { return oerr.IsCorrupt(err) || oerr.Is(err, oerr.ShardMissing) }
