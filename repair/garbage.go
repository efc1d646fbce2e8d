package repair

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/blob/readlease"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
)

const (
	garbagePoll = 10 * time.Second // at most, between two checks whether a group has garbage
	graceParts  = 16               // passes in one grace period, unless space is short
	shortGrace  = 5 * time.Second  // replaces the grace period when space is short and all readers are known
	clockStep   = 5 * time.Second  // a larger jump of the wall clock restarts the grace period
	stampLag    = time.Minute      // bounds the difference between a row's stamp and the time it appears

	stepPages   = 16       // between two positions of the cursor
	batchShards = 64 << 10 // that one batch deletes at a time

	// Limits of one group's concurrent batches. Each takes a connection for each drive.
	drivesPerBatch = 36
	maxBatches     = 8
	maxPeerDeletes = 96 // connections to a node, on average

	maxSkipped = 16 << 10 // leased blobs that a pass remembers; further ones hold back its swept stamp
)

// collector removes the shards of one metadata group's garbage rows. It keeps state only for rows that have
// readers: a row's age comes from its stamp.
type collector struct {
	w     *Worker
	group ident.Group
	kicks int64         // Worker.kicked at the last round
	took  time.Duration // spent reading rows in the last pass
	rest  time.Time     // a group that answers slowly is not asked again before this

	mu    sync.Mutex // guards clock and pass while batches are running
	clock steadyClock
	pass  garbagePass

	// swept has, for each drive, the stamp up to which the drive has deleted the shards of all rows. It saves repeating
	// those deletes while the rows wait for another drive. It is a hint: a row ends only when all its drives confirm.
	swept map[ident.Drive]int64
	// skipped has the exceptions to swept: the blobs that the last pass left out because they had readers.
	skipped map[ident.ID]bool

	waitingBlobs, waitingBytes atomic.Int64 // left by the last pass
}

// garbagePass is the state of the running pass.
type garbagePass struct {
	fromStart    bool                 // false for a pass that another collector began
	swept        int64                // every row up to this stamp and not in skipped went to all its drives except those in missed
	skipped      map[ident.ID]bool    // at most maxSkipped
	missed       map[ident.Drive]bool // drives that were unavailable or failed a delete
	blobs, bytes int64                // rows seen and not ended
	took         time.Duration
}

func newGarbagePass() garbagePass {
	return garbagePass{skipped: map[ident.ID]bool{}, missed: map[ident.Drive]bool{}}
}

// steadyClock measures how long this node has led a group without a jump of the cluster's time. The leader stamps garbage
// rows, so the stamps of that period can be compared with the present, and all other rows are older.
type steadyClock struct {
	since  time.Time // monotonic
	wallMS int64     // at since
}

func (c *steadyClock) steadyFor(now time.Time, wallMS int64) time.Duration {
	if step := time.Duration(wallMS-c.wallMS)*time.Millisecond - now.Sub(c.since); step.Abs() > clockStep {
		c.since, c.wallMS = now, wallMS
	}
	return now.Sub(c.since)
}

// garbageRound starts a round for each group that this node leads.
func (w *Worker) garbageRound(ctx context.Context) time.Duration {
	w.collectors.update(ctx, w.deps.Leads(), func(g ident.Group) *collector {
		return &collector{w: w, group: g, clock: steadyClock{time.Now(), w.deps.Clock.Now().UnixMilli()}, swept: map[ident.Drive]int64{},
			pass: newGarbagePass()}
	})
	return min(w.garbageInterval(), garbagePoll)
}

func (w *Worker) garbageInterval() time.Duration {
	return min(max(w.cfg.GarbageGrace/graceParts, roundInterval), roundMax)
}

// GarbageWaiting returns the number of deleted blobs whose shards are not all removed yet, and the sum of their sizes
// without parity. It covers the groups that this node leads, as of their last passes.
func (w *Worker) GarbageWaiting() (blobs, bytes int64) {
	w.collectors.each(func(c *collector) {
		blobs += c.waitingBlobs.Load()
		bytes += c.waitingBytes.Load()
	})
	return blobs, bytes
}

// round runs a pass if one is due. A group without garbage costs one query.
func (c *collector) round(ctx context.Context) {
	w, now := c.w, time.Now()
	c.clock.steadyFor(now, w.deps.Clock.Now().UnixMilli())
	if now.Before(c.rest) {
		return
	}
	a, err := w.groupQuery(ctx, c.group, &metadata.Query{Op: metadata.QueryGarbage, Max: 1})
	c.rest = now.Add(pause(0, 2*time.Since(now))) // half of the scan share is left for passes
	if err != nil {
		return
	}
	if len(a.Garbage) == 0 {
		c.waitingBlobs.Store(0)
		c.waitingBytes.Store(0)
		return
	}
	interval := w.garbageInterval()
	if interval <= garbagePoll || c.grace(ctx) < w.cfg.GarbageGrace {
		interval = 0 // every round
	}
	interval = pause(interval, c.took)
	if kicks := w.kicked.Load(); kicks != c.kicks {
		c.kicks, interval = kicks, 0
	}
	if !w.scan(ctx, fmt.Sprint("garbage/", c.group), interval, func(after []byte) ([]byte, bool) { return c.step(ctx, after) }) || !c.pass.fromStart {
		return
	}
	c.took, c.skipped = c.pass.took, c.pass.skipped
	c.waitingBlobs.Store(c.pass.blobs)
	c.waitingBytes.Store(c.pass.bytes)
	for id := range w.deps.Source.View().Drives {
		if !c.pass.missed[id] {
			c.swept[id] = max(c.swept[id], c.pass.swept)
		}
	}
}

// grace returns the age at which a row is due, provided that all readers are known.
func (c *collector) grace(ctx context.Context) time.Duration {
	if c.w.cfg.GarbageGrace > shortGrace && c.w.clusterStatus(ctx).spaceShort {
		return shortGrace
	}
	return c.w.cfg.GarbageGrace
}

// concurrentBatches returns how many batches a group collects at a time.
func concurrentBatches(v *cluster.View) int {
	drives := len(v.Drives)
	if drives <= drivesPerBatch {
		return 1
	}
	wanted := (drives + drivesPerBatch - 1) / drivesPerBatch
	return max(min(wanted, maxBatches, maxPeerDeletes*len(v.Nodes)/drives), 1)
}

// step reads some pages, and removes their due rows that nobody is reading.
//
// All gateways may replace the objects of one bucket, but only its leader collects them. A batch
// mostly waits: for the gateways, for its slowest drive and for Raft. So batches overlap with each
// other, and with the reading of further pages.
//
// Invariant: each batch asks for readers and confirms the map after its own rows were read. The
// cursor moves only if all batches could do so.
func (c *collector) step(ctx context.Context, after []byte) (next []byte, ok bool) {
	grace, now := c.grace(ctx), c.w.deps.Clock.Now()
	if len(after) == 0 {
		c.pass = newGarbagePass()
		c.pass.fromStart, c.pass.swept = true, now.Add(-stampLag).UnixMilli()
	}
	c.pass.swept = min(c.pass.swept, now.Add(-grace).UnixMilli())
	width, pageSize := concurrentBatches(c.w.deps.Source.View()), metadata.MaxListKeys
	if width > 1 {
		pageSize = metadata.MaxGarbageRows
	}
	var blobs, bytes atomic.Int64 // rows seen and not ended
	var failed atomic.Bool
	var running errgroup.Group
	running.SetLimit(width)
	start := func(b *garbageBatch) {
		running.Go(func() error {
			if failed.Load() || !c.dropLeased(ctx, b) || !b.confirm(ctx) {
				failed.Store(true)
				return nil
			}
			b.collect(ctx)
			blobs.Add(-b.endedBlobs.Load())
			bytes.Add(-b.endedBytes.Load())
			return nil
		})
	}
	b := c.newBatch()
	next = after
	for range stepPages {
		q := &metadata.Query{Op: metadata.QueryGarbage, After: string(next), Max: pageSize}
		a, err := c.w.query(ctx, c.group, q, &c.pass.took)
		if err != nil {
			failed.Store(true)
			break
		}
		now = c.w.deps.Clock.Now() // after a slow batch, new rows would seem to be from the future
		for i := range a.Garbage {
			row := &a.Garbage[i]
			blobs.Add(1)
			bytes.Add(row.Blob.Size)
			if olderThan(row.Created, now, grace) {
				b.add(row)
			}
			if len(b.rows) == readlease.MaxBlobs {
				start(b)
				b = c.newBatch()
			}
		}
		if next = nextPage(a); len(next) == 0 || failed.Load() {
			break
		}
	}
	if len(b.rows) > 0 {
		start(b)
	}
	_ = running.Wait() // batches return no errors
	if failed.Load() {
		return nil, false
	}
	c.pass.blobs += blobs.Load()
	c.pass.bytes += bytes.Load()
	return next, true
}

// miss notes that a drive was unavailable in this pass, or failed a delete.
func (c *collector) miss(d ident.Drive) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pass.missed[d] = true
}

// dropLeased takes the rows that may have readers out of a batch. It returns false if the batch must wait.
func (c *collector) dropLeased(ctx context.Context, b *garbageBatch) bool {
	blobs := make([]readlease.Blob, len(b.rows))
	for i := range b.rows {
		blobs[i] = b.rows[i].Blob
	}
	leased, cover := c.w.leased(ctx, blobs)
	if cover == coverageNone {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now, grace := c.w.deps.Clock.Now(), c.w.cfg.GarbageGrace
	steady := c.clock.steadyFor(time.Now(), now.UnixMilli()) >= grace
	free := b.rows[:0]
	for i, row := range b.rows {
		switch {
		case !leased[i] && (cover == coverageAll || steady && olderThan(row.stamp, now, grace)):
			free = append(free, row)
		case (leased[i] || row.skipped) && len(c.pass.skipped) < maxSkipped:
			c.pass.skipped[row.ID] = true
		default:
			c.pass.swept = min(c.pass.swept, row.stamp-1)
		}
	}
	b.rows = free
	return true
}

// olderThan judges a stamp, in Unix milliseconds. A stamp in the future is from a clock that was wrong. It counts as
// old, or its row could wait for years.
func olderThan(stamp int64, now time.Time, age time.Duration) bool {
	return stamp <= now.Add(-age).UnixMilli() || stamp > now.Add(stampLag).UnixMilli()
}

// nextPage returns the position after a group-wide query's answer. It is empty after the last page.
func nextPage(a *metadata.Answer) []byte {
	if !a.Truncated {
		return nil
	}
	return []byte(a.Next)
}
