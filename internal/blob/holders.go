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
	for i := range v.PGs[b.PG].Moves {
		m := &v.PGs[b.PG].Moves[i]
		targets[m.Slot] = d.searchOrder(v, m, targets[m.Slot], b.Epoch < m.Epoch)
	}
	return targets, nil
}

// searchOrder links the holders of a moving slot. The healthy sources come first if the blob is
// older than the move. The other sources are a last resort.
func (d *Drives) searchOrder(v *cluster.View, m *cluster.Move, to Target, older bool) Target {
	var first, last []Target
	now := time.Now()
	for _, id := range m.Sources {
		drive := v.Drives[id]
		if drive == nil || drive.State == cluster.DriveRemoved {
			continue
		}
		t := d.Target(v, drive, to.Ref.Blob, to.Ref.Index)
		t.Source = true
		if older && t.Alive && !drive.Failed() && !t.Health.Suspect(now) {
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
		if order[i].Moving = older; i > 0 {
			order[i-1].Next = &order[i]
		}
	}
	return order[0]
}

// Damaged reports whether a read's error shows a missing or corrupt shard. A source need not have
// the shard, and the target of a move need not have it yet.
func (t *Target) Damaged(err error) bool {
	return oerr.IsCorrupt(err) || oerr.Is(err, oerr.ShardMissing) && !t.Source && !t.Moving
}
