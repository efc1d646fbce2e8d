package object

import (
	"context"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/oerr"
)

// mapRetries is how often a failed window is read again. Each retry needs a newer map.
const mapRetries = 3

// holders returns the first drive to ask for each shard of a blob. Further drives follow in target.next.
// Without moves or a new map epoch it allocates nothing. Do not change the result.
func (e *Engine) holders(src *source) []target {
	v, b := e.d.Cluster.View(), src.blob
	if int(b.PG) >= len(v.PGs) || v.Epoch == src.targets[0].ref.Epoch && len(v.PGs[b.PG].Moves) == 0 {
		return src.targets
	}
	ts, err := e.targets(v, b.PG, b.ID, src.g.N())
	if err != nil {
		return src.targets
	}
	for i := range v.PGs[b.PG].Moves {
		m := &v.PGs[b.PG].Moves[i]
		ts[m.Slot] = e.searchOrder(v, m, ts[m.Slot], b.Epoch < m.Epoch)
	}
	return ts
}

// searchOrder links the holders of a moving slot. A shard is copied to the move's target before its old copy is deleted,
// so each run of sources is followed by the target.
//
// The first run has the healthy sources, if the blob is older than the move. The other sources are a last resort.
func (e *Engine) searchOrder(v *cluster.View, m *cluster.Move, to target, older bool) target {
	var first, last []target
	now := time.Now()
	for _, id := range m.Sources {
		d := v.Drives[id]
		if d == nil || d.State == cluster.DriveRemoved {
			continue
		}
		t := e.target(v, d, to.ref.Blob, to.ref.Index)
		t.source = true
		if older && t.alive && !d.Failed() && !t.stat.isSuspect(now) {
			first = append(first, t)
		} else {
			last = append(last, t)
		}
	}
	if len(last) > 0 {
		last = append(last, to)
		last[0].lastResort = true
	}
	order := slices.Concat(first, []target{to}, last)
	for i := range order {
		order[i].moving = older
		if i > 0 {
			order[i-1].next = &order[i]
		}
	}
	return order[0]
}

// damaged reports whether a read's error shows a missing or corrupt shard. A source need not have the shard, and the target
// of a move need not have it yet.
func (t *target) damaged(err error) bool {
	return oerr.IsCorrupt(err) || oerr.Is(err, oerr.ShardMissing) && !t.source && !t.moving
}

// withNewestMap calls read, which fills one window, and repeats it if it fails on an old map. Drives accept an old map
// after a move, so the only sign of one is that too few shards are found. A window with scattered damage is salvaged.
func (e *Engine) withNewestMap(ctx context.Context, read func() (*fetch, error)) (*fetch, error) {
	for try := 0; ; try++ {
		f, err := read()
		if f != nil && oerr.Is(err, oerr.Unavailable) && f.salvageable() {
			f, err = e.salvage(ctx, f.src, f.win)
		}
		if err == nil || f == nil || try == mapRetries || !oerr.Is(err, oerr.Unavailable) || !e.newerMap(ctx, f.epoch) {
			return f, err
		}
	}
}

// newerMap reports whether the cluster's map is newer than epoch. If so, this node has it now.
func (e *Engine) newerMap(ctx context.Context, epoch uint64) bool {
	if e.d.Cluster.View().Epoch > epoch {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, e.cfg.ReadTimeout)
	defer cancel()
	v, err := e.d.Cluster.Sync(ctx)
	return err == nil && v.Epoch > epoch
}

// dropMoved drops the missing shards of a batch that were looked for on an old map. Without a current map it drops all
// missing shards.
func (e *Engine) dropMoved(batch []badShard) []badShard {
	if !slices.ContainsFunc(batch, func(b badShard) bool { return b.missing != nil }) {
		return batch
	}
	v, err := e.sync(e.ctx)
	return slices.DeleteFunc(batch, func(b badShard) bool {
		if b.missing == nil {
			return false
		}
		if err != nil || int(b.blob.PG) >= len(v.PGs) {
			return true
		}
		pg := &v.PGs[b.blob.PG]
		m := pg.Move(b.Index)
		return pg.Drives[b.Index] != b.missing.Drive || m != nil && b.blob.Epoch < m.Epoch
	})
}
