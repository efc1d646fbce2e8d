package repair

import (
	"slices"
	"time"

	"objstore/blob/rebuildtime"
	"objstore/cluster"
	"objstore/internal/ident"
)

// estimateWindow is the rateMeter.window of estimates. It spans several of the largest shards.
const estimateWindow = time.Minute

// RebuildReport returns this node's part in the estimate of the time until full redundancy. It
// does not wait. Status is polled all the time, so it has the shards of a rebuild counted only once.
func (w *Worker) RebuildReport() rebuildtime.Report {
	v, now := w.deps.Source.View(), time.Now()
	report := rebuildtime.Report{RowsPerSecond: w.mover.rowRate.exact(now)}
	rebuilds := map[ident.Node][]moveID{}
	var newest uint64 // a count from before these moves may be months old
	eachMove(v, func(id moveID, pg *cluster.PG, m *cluster.Move) {
		if v.Rebuilds(m) {
			node := targetNode(v, pg, m)
			rebuilds[node] = append(rebuilds[node], id)
			newest = max(newest, id.Epoch)
		}
	})
	if len(rebuilds) == 0 {
		return report
	}
	shardBytes := map[ident.Group]map[ident.PG]int64{}
	w.mover.counters.each(func(c *counter) {
		if count := c.latest.Load(); count.covers(v) && count.epoch >= newest {
			shardBytes[c.group] = count.shardBytes
		} else {
			c.wanted.Store(true)
		}
	})
	report.Counted = len(shardBytes)
	report.Targets = map[ident.Node]rebuildtime.Target{}
	w.mover.groups.each(func(g *groupMover) {
		g.mu.Lock()
		defer g.mu.Unlock()
		sum := report.Targets[g.node]
		sum.BytesPerSecond += g.ownRate.exact(now)
		for _, id := range rebuilds[g.node] {
			if m, _ := findMove(v, id); !slices.Contains(m.Done, g.group) {
				sum.DoneBytes += g.mu.handled[id]
				sum.LeftBytes += max(shardBytes[g.group][id.PG]-g.mu.handled[id], 0)
			}
		}
		report.Targets[g.node] = sum
	})
	return report
}
