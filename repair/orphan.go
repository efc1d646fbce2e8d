package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"objstore/blob/readlease"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

const (
	listPage      = 256              // shards of a drive's inventory looked at in one go
	firstOrphans  = 10 * time.Minute // from the start to the first pass, at most
	orphansEvery  = 24 * time.Hour   // between two passes, unless orphanInterval says otherwise
	disownTimeout = 5 * time.Second  // for asking a writer
	maxGone       = 10000            // buckets remembered as gone
)

// maxOrphanLookups is how many shards per second the periodic passes of all drives look up together.
// They may all ask one bucket's leader. At the scrub's rate, 288 large drives would ask for 400,000.
const maxOrphanLookups = 50_000

// orphanLoop checks that every shard on this node's drives has a reference and belongs there, once in each
// orphanInterval. The drives are checked in parallel.
func (w *Worker) orphanLoop(ctx context.Context) {
	every := min(cmp.Or(w.cfg.VerifyInterval, orphansEvery), orphansEvery)
	for retry.Pause(ctx, min(every, firstOrphans)) {
		drives := w.localDrives(cluster.DriveActive) // other drives refuse deletes
		w.orphans.update(ctx, drives, func(d ident.Drive) *orphanPass { return w.newOrphanPass(d, every) })
	}
}

// localDrives returns this node's drives that are in a state.
func (w *Worker) localDrives(state cluster.DriveState) (drives []ident.Drive) {
	for _, d := range w.deps.Source.View().Drives {
		if d.Node == w.cfg.Self && d.State == state {
			drives = append(drives, d.ID)
		}
	}
	return drives
}

func (w *Worker) newOrphanPass(d ident.Drive, every time.Duration) *orphanPass {
	return &orphanPass{w: w, drive: d, every: every, gone: map[ident.ID]time.Time{}}
}

// writer is a process that put blobs.
type writer struct {
	node  ident.Node
	start ident.ID
}

// orphanPass scans one of this node's drives.
type orphanPass struct {
	w     *Worker
	drive ident.Drive
	every time.Duration // 0 in a sweep
	ep    shard.Endpoint
	// verdicts has the processes that can no longer be asked: true when they are known to be gone. It lasts for one page.
	verdicts map[writer]bool
	gone     map[ident.ID]time.Time // buckets that are gone: monotonic first sight. It outlives the pass
	// unfinished is set when a shard is kept that a later pass may be able to delete.
	unfinished bool
}

// round continues the drive's pass, or starts one if it is due.
func (p *orphanPass) round(ctx context.Context) {
	interval := p.every
	if interval > 0 {
		interval = p.w.orphanInterval()
	}
	p.scan(ctx, p.name(), interval)
}

func (p *orphanPass) name() string { return fmt.Sprint("orphans/", p.drive) }

// scan is Worker.scan over the drive. A position is a blob ID and a shard index.
func (p *orphanPass) scan(ctx context.Context, name string, interval time.Duration) bool {
	p.ep, _ = p.w.deps.Dialer.Endpoint(p.w.cfg.Self, 0)
	return p.w.scan(ctx, name, interval, func(after []byte) ([]byte, bool) {
		if p.w.deps.Source.View().Recovering() {
			return nil, false
		}
		var blob ident.ID
		var index uint8
		if len(after) == len(blob)+1 {
			blob, index = ident.ID(after), after[len(blob)]
		}
		lctx, cancel := context.WithTimeout(ctx, callTimeout)
		infos, err := p.ep.List(lctx, p.drive, blob, index, listPage)
		cancel()
		if err != nil && !expected(err) {
			p.w.failed(ctx, "orphans", err)
		}
		if err != nil || len(infos) == 0 {
			return nil, err == nil
		}
		began := time.Now()
		p.verdicts = map[writer]bool{}
		if err := p.page(ctx, p.drive, infos); err != nil {
			if p.unfinished = true; !expected(err) {
				p.w.failed(ctx, "orphans", err)
			}
		}
		if p.every > 0 { // a sweep frees space that a drain may be waiting for
			lookups := len(infos) * len(p.w.deps.Source.View().Drives)
			retry.Pause(ctx, time.Duration(lookups)*time.Second/maxOrphanLookups-time.Since(began))
		}
		last := infos[len(infos)-1]
		return append(last.Blob[:], last.Index), true
	})
}

// span is where a blob's reference would be.
type span struct {
	bucket ident.ID
	start  string
}

// page reads the headers of listed shards and asks each span once which of them are referenced. The first error is
// returned after all were looked at.
func (p *orphanPass) page(ctx context.Context, drive ident.Drive, infos []shard.Info) (first error) {
	bySpan := map[span][]shard.Info{}
	for i := range infos {
		if infos[i].State == shard.StateWriting {
			continue
		}
		if !p.w.pace(ctx, drive, shard.BlockSize, whole) { // a block for a header of 4 KiB
			return nil
		}
		info, err := p.header(ctx, drive, &infos[i])
		if err != nil && first == nil {
			first = err
		}
		if err != nil || info.Key == "" {
			continue // gone meanwhile, or its header cannot be read: the verify pass of its reference sees to it
		}
		s := span{bucket: info.Bucket}
		if b := p.w.deps.Source.View().ByID[info.Bucket]; b != nil {
			if r := b.SpanOf(info.Key); r != nil {
				s.start = r.Start
			}
		}
		bySpan[s] = append(bySpan[s], info)
	}
	for s, list := range bySpan {
		if err := p.span(ctx, s, list); err != nil && first == nil {
			first = err
		}
	}
	return first
}

func (p *orphanPass) header(ctx context.Context, drive ident.Drive, listed *shard.Info) (shard.Info, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v := p.w.deps.Source.View()
	d := v.Drives[drive]
	if d == nil {
		return shard.Info{}, nil
	}
	ref := shard.Ref{Drive: drive, Incarnation: d.Incarnation, Epoch: v.Epoch, Blob: listed.Blob, Index: listed.Index}
	info, err := p.ep.Stat(ctx, ref, false)
	if err != nil || info.State == shard.StateWriting || info.State == shard.StateMissing {
		return shard.Info{}, err
	}
	info.Ref = ref
	return info, nil
}

func (p *orphanPass) span(ctx context.Context, s span, list []shard.Info) (first error) {
	blobs := make([]ident.ID, len(list))
	for i := range list {
		blobs[i] = list[i].Blob
	}
	a, err := p.w.bucketQuery(ctx, s.bucket, &metadata.Query{Op: metadata.QueryBlobRows, Key: list[0].Key, Blobs: blobs})
	if oerr.Is(err, oerr.NoSuchBucket) {
		return p.bucketless(ctx, s.bucket, list)
	}
	if err != nil {
		return err
	}
	delete(p.gone, s.bucket)
	if len(a.Referenced) != len(blobs) {
		return oerr.Errorf("repair.orphan", oerr.Internal, "asked for %d blobs, got answers for %d", len(blobs), len(a.Referenced))
	}
	first = p.misplaced(ctx, list, a)
	for i := range list {
		if a.Referenced[i] {
			continue
		}
		if err := p.unreferenced(ctx, &list[i]); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// bucketless removes shards of a bucket that is gone. Its id is never used again, so no commit can come; what its g/
// rows are there for is removed by them, after their grace, and so is this.
//
// NoSuchBucket alone proves nothing: a metadata group also gives that answer for a span that is sealed or that it does
// not hold. Only a linearizable read of group 0 shows that the bucket is gone.
func (p *orphanPass) bucketless(ctx context.Context, bucket ident.ID, list []shard.Info) error {
	v, err := p.w.drives.Sync(ctx)
	if err != nil {
		return err
	}
	if v.ByID[bucket] != nil {
		delete(p.gone, bucket)
		return nil
	}
	since, known := p.gone[bucket]
	if !known {
		if len(p.gone) >= maxGone {
			clear(p.gone)
		}
		since = time.Now()
		p.gone[bucket] = since
	}
	if time.Since(since) < p.w.cfg.GarbageGrace {
		p.unfinished = true
		return nil
	}
	// A GET can outlive its bucket.
	blobs := make([]readlease.Blob, len(list))
	for i := range list {
		blobs[i] = readlease.Blob{ID: list[i].Blob, KeyHash: readlease.HashKey(list[i].Key)}
	}
	leased, cover := p.w.leased(ctx, blobs)
	// Wait here until a silent node counts as dead. By the next round its silence would be forgotten.
	for began := time.Now(); cover == coverageNone; leased, cover = p.w.leased(ctx, blobs) {
		if time.Since(began) > 2*silenceLimit || !retry.Pause(ctx, idleInterval) {
			return oerr.Errorf("repair.orphan", oerr.Unavailable, "a node does not report its read leases")
		}
	}
	var free []shard.Info
	for i := range list {
		if !leased[i] {
			free = append(free, list[i])
		}
	}
	return p.remove(ctx, free)
}

// unreferenced abandons the blob of a shard that nothing references and whose writer disowns it, and then removes the
// shard. Abandon goes through the key's group, so a commit that is still on its way is either seen there or refused for
// ever (PROTOCOLS D).
func (p *orphanPass) unreferenced(ctx context.Context, info *shard.Info) error {
	if !p.disowned(ctx, info.Writer, info.Blob) {
		return nil
	}
	// A g/ row that ended between the header and the question has taken the shard with it. A mark for that blob would
	// stay for ever and say nothing.
	if now, err := p.header(ctx, info.Ref.Drive, info); err != nil || now.Key == "" {
		return err
	}
	v, err := p.w.deletionView(ctx)
	if err != nil {
		return err
	}
	res, err := p.w.bucketCommand(ctx, info.Bucket, &metadata.Command{Op: metadata.OpAbandon, Key: info.Key, Blobs: []ident.ID{info.Blob},
		Abandoned: placementOf(v, info)})
	if err != nil || len(res.Live) != 1 || res.Live[0] {
		return err
	}
	return p.remove(ctx, []shard.Info{*info})
}

// placementOf infers an orphan's placement group, which its header lacks. Without one, garbage collection would send
// every shard index to every drive. It returns the blob in the group that a gateway would have preferred, among those
// in which this drive holds the shard's slot, or among all of its profile if the drive has lost that slot. It returns nil
// if no group has the profile. After a wrong guess, the other shards are found by the orphan passes of their own drives.
func placementOf(v *cluster.View, info *shard.Info) []metadata.Blob {
	profile := erasure.Profile{K: info.K, M: info.M}
	n := profile.N()
	fits := func(pg *cluster.PG) bool {
		return pg.Profile == profile && int(info.Index) < len(pg.Drives) && slices.Contains(pg.Holders(info.Index), info.Ref.Drive)
	}
	then := *v // the gateway chose among the groups of the blob's profile
	then.Profile = profile
	pg, err := then.ChoosePG(info.Blob, func(pg *cluster.PG) int {
		if fits(pg) {
			return 0
		}
		return 1
	})
	if err != nil {
		return nil
	}
	for i := 0; i < len(v.PGs) && !fits(pg); i++ {
		if fits(&v.PGs[i]) {
			pg = &v.PGs[i]
		}
	}
	if info.K == 0 || info.BodyLen == 0 {
		return nil
	}
	return []metadata.Blob{{ID: info.Blob, PG: pg.ID, K: info.K, M: info.M, CellSize: info.CellSize, Size: int64(info.BodyLen), Digests: make([]uint64, n)}}
}

func (p *orphanPass) remove(ctx context.Context, list []shard.Info) (first error) {
	v, err := p.w.deletionView(ctx)
	if err != nil {
		return err
	}
	refs := make([]shard.Ref, len(list))
	for i := range list {
		refs[i] = list[i].Ref
		refs[i].Epoch = v.Epoch // no map makes these shards needed again
	}
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	for _, err := range p.ep.Delete(ctx, refs) {
		if err == nil {
			p.w.Metrics.Orphans.Add(1)
		} else if first == nil {
			first = err
		}
	}
	return first
}

// disowned asks the process that wrote the shard. When it cannot be reached, a newer start id in group 0 says the same,
// provided group 0 was asked after the header was read: a process registers its start id before it writes anything.
// Otherwise unreachable means wait, until the next pass.
func (p *orphanPass) disowned(ctx context.Context, by shard.WriterID, blob ident.ID) bool {
	key := writer{by.Node, by.StartID}
	if gone, known := p.verdicts[key]; known {
		return gone
	}
	dctx, cancel := context.WithTimeout(ctx, disownTimeout)
	disowned, err := p.w.deps.Disowned(dctx, by.Node, by, blob)
	cancel()
	if err == nil {
		return disowned
	}
	v, serr := p.w.drives.Sync(ctx)
	if ctx.Err() != nil || serr != nil {
		return false
	}
	n := v.Nodes[by.Node]
	gone := v.Excluded(by.Node) || n != nil && (n.Removed || n.StartID != by.StartID)
	p.verdicts[key] = gone
	return gone
}
