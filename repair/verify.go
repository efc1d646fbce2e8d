package repair

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

const (
	// A node checks, or waits to check, so many shards for each drive of the cluster at a time, within these limits.
	scrubsPerDrive   = 4
	verifyParallel   = 8
	maxScrubParallel = 2048

	// The cursor advances once for each page, so the page size adapts until a page takes about scrubPageTime.
	firstScrubPage = 16 // blobs
	scrubPageTime  = 30 * time.Second
)

// scrubber checks that every blob of one metadata group has its shards, and that they are intact.
//
// Each node keeps its own cursor for a group and continues from it whenever it leads. A change of leader can repeat
// work, but every cursor only advances, so the end of the group is always reached.
type scrubber struct {
	w        *Worker
	group    ident.Group
	pageSize int
	elected  time.Time
	mu       struct {
		sync.Mutex
		since  time.Time     // start of the last complete pass, or of the first
		took   time.Duration // by the last complete pass; 0 before it
		worked time.Duration // the part of took since elected
	}
}

// verifyRound starts a round for each group that this node leads.
func (w *Worker) verifyRound(ctx context.Context) time.Duration {
	w.scrubbers.update(ctx, w.deps.Leads(), func(g ident.Group) *scrubber {
		s := &scrubber{w: w, group: g, pageSize: firstScrubPage, elected: time.Now()}
		s.mu.since = time.Now()
		if c := w.deps.Cursors.Load(s.name()); !c.Began.IsZero() && (len(c.After) > 0 || time.Since(c.Ended) < w.cfg.VerifyInterval) {
			s.mu.since = c.Began
		}
		return s
	})
	return min(max(w.cfg.VerifyInterval, roundInterval), idleInterval)
}

func (s *scrubber) name() string { return scrubCursor(s.group) }

func scrubCursor(g ident.Group) string { return fmt.Sprint("scrub/", g) }

// ScrubEnded returns when this node last finished a pass over the group, or zero if it never did.
func (w *Worker) ScrubEnded(g ident.Group) time.Time {
	return w.deps.Cursors.Load(scrubCursor(g)).Ended
}

// round continues the group's pass, or starts one if it is due.
func (s *scrubber) round(ctx context.Context) {
	w, started := s.w, false
	last := w.deps.Cursors.Load(s.name())
	rest := w.cfg.VerifyInterval - max(last.Ended.Sub(last.Began), 0)
	ended := w.scan(ctx, s.name(), rest, func(after []byte) ([]byte, bool) {
		if !started {
			started = true
			w.scrubbing.Add(1)
		}
		return s.step(ctx, after)
	})
	if started {
		w.scrubbing.Add(-1)
	}
	if ended {
		c := w.deps.Cursors.Load(s.name())
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.since, s.mu.took = c.Began, c.Ended.Sub(c.Began)
		s.mu.worked = min(s.mu.took, time.Since(s.elected))
	}
}

func (s *scrubber) step(ctx context.Context, after []byte) ([]byte, bool) {
	began := time.Now()
	a, err := s.w.groupQuery(ctx, s.group, &metadata.Query{Op: metadata.QueryBlobs, After: string(after), Max: s.pageSize})
	if err != nil || !s.w.verifyPage(ctx, s.group, a.Blobs) {
		return nil, false
	}
	switch took := time.Since(began); {
	case took < scrubPageTime/2 && a.Truncated:
		s.pageSize = min(2*s.pageSize, metadata.MaxListKeys)
	case took > 2*scrubPageTime:
		s.pageSize = max(int(time.Duration(s.pageSize)*scrubPageTime/took), 1)
	}
	return nextPage(a), true
}

// VerifyLag says how far behind the check of the groups led here is, in both cases that of the group which is worst off:
// how long its last pass took, 0 when none came to its end yet, and how long ago that pass began, or without one since when
// this node checks the group. No shard of these groups has gone unread for longer.
func (w *Worker) VerifyLag() (took, oldest time.Duration) {
	w.scrubbers.each(func(s *scrubber) {
		s.mu.Lock()
		defer s.mu.Unlock()
		took, oldest = max(took, s.mu.took), max(oldest, time.Since(s.mu.since))
	})
	return took, oldest
}

// verifyPage checks all shards of blobs; false when ctx ended before.
func (w *Worker) verifyPage(ctx context.Context, g ident.Group, blobs []metadata.BlobRef) bool {
	var wg sync.WaitGroup
	defer wg.Wait()
	slot := int64(maxScrubParallel / min(max(scrubsPerDrive*len(w.deps.Source.View().Drives), verifyParallel), maxScrubParallel))
	for i := range blobs {
		b := &blobs[i]
		geo, err := geometry(&b.Blob)
		if err != nil {
			w.failed(ctx, "verify", err)
			continue
		}
		share := w.share(ctx)
		for index := range geo.N() {
			if b.Blob.Missing&(1<<index) != 0 {
				continue // there is a repair row already
			}
			if w.scrubSlots.Acquire(ctx, slot) != nil {
				return false
			}
			wg.Go(func() {
				defer w.scrubSlots.Release(slot)
				at := w.locate(ctx, b, uint8(index), w.pacedStat(ctx, b, uint8(index), geo.ShardLen(), share))
				if ctx.Err() != nil {
					return
				}
				if s := w.counted(at.State); s == shard.StateCorrupt || s == shard.StateMissing && !w.superseded(ctx, b) {
					w.Metrics.BadShards.Add(1)
					w.sendReport(ctx, g, b, uint8(index))
				}
			})
		}
	}
	return ctx.Err() == nil
}

// superseded reports whether a blob is known to have been deleted since its row was read. Its shards may then be missing
// because they were collected.
func (w *Worker) superseded(ctx context.Context, b *metadata.BlobRef) bool {
	dropped, err := b.IsDropped(func(q *metadata.Query) (*metadata.Answer, error) {
		return w.bucketQuery(ctx, b.Bucket, q)
	})
	return dropped || oerr.Is(err, oerr.NoSuchBucket) && w.deps.Source.View().ByID[b.Bucket] == nil
}

// Check reads one shard of a blob from its drive and says what state it is in; unknown when the drive did not answer.
func (w *Worker) Check(ctx context.Context, b *metadata.BlobRef, index uint8) shard.State {
	return w.counted(w.Locate(ctx, b, index).State)
}

// pacedStat returns a function that verifies a shard on a drive, within a share of that drive's rate.
func (w *Worker) pacedStat(ctx context.Context, b *metadata.BlobRef, index uint8, length int64, share float64) func(*cluster.Drive) (shard.Info, error) {
	return func(d *cluster.Drive) (shard.Info, error) {
		if w.deps.Alive(d.Node) && !w.pace(ctx, d.ID, length, share) {
			return shard.Info{}, ctx.Err()
		}
		return w.stat(ctx, b, index, d, true)
	}
}

func (w *Worker) counted(s shard.State) shard.State {
	if s == shard.StateUnknown {
		w.Metrics.UnknownShards.Add(1)
	} else {
		w.Metrics.VerifiedShards.Add(1)
	}
	return s
}

// Judge turns a drive's answer to Stat into a state.
func (w *Worker) Judge(b *metadata.BlobRef, index uint8, info shard.Info, err error) shard.State {
	switch {
	case oerr.Is(err, oerr.ShardMissing), oerr.Is(err, oerr.WrongIncarnation):
		return shard.StateMissing
	case oerr.IsCorrupt(err):
		return shard.StateCorrupt
	case err != nil:
		return shard.StateUnknown
	case info.State == shard.StateOK && int(index) < len(b.Blob.Digests) && info.Digest != b.Blob.Digests[index]:
		return shard.StateCorrupt
	}
	return info.State
}

// stat asks one drive for a shard. With verify, the drive reads all of it.
func (w *Worker) stat(ctx context.Context, b *metadata.BlobRef, index uint8, d *cluster.Drive, verify bool) (shard.Info, error) {
	if d.State == cluster.DriveRemoved || !w.deps.Alive(d.Node) {
		return shard.Info{}, oerr.Errorf("repair.check", oerr.Unavailable, "the drive of shard %d is not reachable", index)
	}
	limit := callTimeout
	if geo, err := geometry(&b.Blob); err == nil && verify {
		limit = byLength(callTimeout, geo.ShardLen())
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ep, _ := w.deps.Dialer.Endpoint(d.Node, 0)
	return ep.Stat(ctx, w.ref(&b.Blob, index, d), verify)
}

// Drive returns the drive of a blob's shard, nil if the map has none.
func (w *Worker) Drive(b *metadata.Blob, index uint8) *cluster.Drive { return w.drive(b, index) }

// Report proposes that shards found bad be repaired.
func (w *Worker) Report(ctx context.Context, bucket ident.ID, reports []metadata.Report) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for part := range slices.Chunk(reports, batchRows) {
		_, err := w.deps.Router.CommandByID(ctx, bucket, &metadata.Command{Op: metadata.OpReportBad, Key: part[0].Key, Reports: part})
		if err != nil {
			return err
		}
	}
	return nil
}
