package object

import (
	"slices"
	"time"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Limits of the two batching queues. What does not fit is dropped: repair and the next reader find it again.
const (
	maxLandings = 1024
	maxReports  = 1024
	maxBatch    = 128
	batchDelay  = 5 * time.Millisecond // from the first of a batch
	badMemory   = 4096                 // reports remembered, so that one bad shard is not reported by each read
	badForget   = 30 * time.Second
)

// landing is a late shard to announce.
type landing struct {
	bucket ident.ID
	pg     ident.PG
	metadata.Landing
}

func (e *Engine) announce(bucket ident.ID, pg ident.PG, l metadata.Landing) {
	select {
	case e.land <- landing{bucket, pg, l}:
	default:
	}
}

// landLoop proposes landings, those of one bucket together. Those of drives that were replaced or have lost
// the slot in this node's map are dropped, and apply refuses what is vouched for by a map that is too old.
func (e *Engine) landLoop() {
	defer e.wg.Done()
	batches(e.ctx.Done(), e.land, func(batch []landing) {
		v := e.d.Cluster.View()
		batch = slices.DeleteFunc(batch, func(l landing) bool { return !v.Placed(l.pg, l.Index, l.Drive, l.Incarnation) })
		for len(batch) > 0 {
			cmd := &metadata.Command{Op: metadata.OpLanded, Key: batch[0].Key, Epoch: v.Epoch}
			bucket := batch[0].bucket
			cmd.Landings = append(cmd.Landings, batch[0].Landing)
			rest := batch[:0]
			for _, l := range batch[1:] {
				if l.bucket == bucket && e.sameSpan(bucket, cmd.Key, l.Key) {
					cmd.Landings = append(cmd.Landings, l.Landing)
				} else {
					rest = append(rest, l)
				}
			}
			batch = rest
			e.commandByID(e.ctx, bucket, cmd) // best effort: the repair row stays, and repair asks the drive first
		}
	})
}

func (e *Engine) sameSpan(bucket ident.ID, a, b string) bool {
	bk := e.d.Cluster.View().ByID[bucket]
	return bk != nil && bk.SpanOf(a) == bk.SpanOf(b)
}

// badShard is a shard that was read and is missing or wrong.
type badShard struct {
	bucket string
	blob   *metadata.Blob
	metadata.Report
	missing *blob.Event // of a missing shard: emitted unless its version has been removed
}

type badKey struct {
	blob  ident.ID
	index uint8
}

// badShards remembers what was reported lately.
type badShards struct {
	queue chan badShard
	seen  recentMap
}

// reportBad makes a repair row for a shard, once in a while.
func (e *Engine) reportBad(src *read.Source, t *blob.Target, err error) {
	i := t.Ref.Index
	event := &blob.Event{Kind: blob.EventShardBad, Blob: src.Blob.ID, Index: i, Drive: t.Ref.Drive, Err: err}
	if !oerr.Is(err, oerr.ShardMissing) {
		e.d.OnEvent(*event)
		event = nil
	}
	if !e.bad.seen.first(badKey{src.Blob.ID, i}, time.Now()) {
		return
	}
	select {
	case e.bad.queue <- badShard{src.Bucket, src.Blob, metadata.Report{Key: src.Key, Version: src.Version, Blob: src.Blob.ID, Index: i}, event}:
	default:
	}
}

// reportLoop proposes reports, those of one bucket together.
func (e *Engine) reportLoop() {
	defer e.wg.Done()
	batches(e.ctx.Done(), e.bad.queue, func(batch []badShard) {
		batch = e.confirmMissing(e.dropMoved(batch))
		for len(batch) > 0 {
			cmd := &metadata.Command{Op: metadata.OpReportBad, Key: batch[0].Key}
			bucket := batch[0].bucket
			cmd.Reports = append(cmd.Reports, batch[0].Report)
			rest := batch[:0]
			for _, b := range batch[1:] {
				if b.bucket == bucket && e.sameSpanByName(bucket, cmd.Key, b.Key) {
					cmd.Reports = append(cmd.Reports, b.Report)
				} else {
					rest = append(rest, b)
				}
			}
			batch = rest
			e.command(e.ctx, bucket, cmd) // best effort: the next read after badForget reports again
		}
	})
}

func (e *Engine) sameSpanByName(bucket, a, b string) bool {
	bk := e.d.Cluster.View().Buckets[bucket]
	return bk != nil && bk.SpanOf(a) == bk.SpanOf(b)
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
		if err != nil || int(b.blob.PG) >= len(v.PGs) || v.PGs[b.blob.PG].State == cluster.PGRetired {
			return true
		}
		pg := &v.PGs[b.blob.PG]
		m := pg.Move(b.Index)
		return pg.Drives[b.Index] != b.missing.Drive || m != nil && b.blob.Epoch < m.Epoch
	})
}
