package read

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/blob"
	"objstore/internal/ident"
	"objstore/shard"
)

// placesPerRead bounds the concurrent placements of one read, unless the Placer asks for more.
// Each has at most blob.SlabBytes of one shard, which is what shard.MaxPlacement allows. It is bytes
// that keep a port busy, so smaller ones count in proportion, down to minPlacementWeight bytes.
const (
	placesPerRead      = 16
	minPlacementWeight = 128 << 10
)

const (
	// A placement costs its node a message, an initiator and a closing READ. For a range with fewer
	// bytes, the gateway's small reads are cheaper.
	minPlacedRange = 1 << 20
	// minSeparateBytes is the least for which a cell or destination gets a transfer of its own.
	minSeparateBytes = 256 << 10
)

// WorthPlacing reports whether p wants a range of n bytes placed.
func WorthPlacing(p shard.Placer, n int64) bool {
	return !p.Selective() || n >= minPlacedRange
}

// Placing is one read by direct placement.
//
// Bytes that pass through the gateway cross the network twice. So the holder of each healthy data
// shard writes its cells to the client. One goroutine plans that, and each batch of placements has
// another. Whatever is hot, degraded or refused goes into a queue, which the caller sends meanwhile
// as an ordinary download.
//
// A placement covers the same bytes as an ordinary shard read, so one such read replaces it if it fails.
//
// Invariant: every byte is placed by a node that has confirmed it, or is queued and counted
// exactly once.
type Placing struct {
	r         *Reader
	to        Client
	p         shard.Placer // of to
	selective bool
	left      *unplaced

	ctx     context.Context
	cancel  context.CancelFunc
	room    *semaphore.Weighted // bytes of the placements under way
	probing *semaphore.Weighted // one late batch at a time asks its drives
	running sync.WaitGroup

	// These belong to the planner until it closes left.added.
	limits shard.PlacementLimits
	nodes  map[ident.Node]*placingNode
	held   []*recentRun
	err    error
}

// Place starts to deliver each extent to its position. The caller may write other bytes to the
// client, which must have a Placer, until it calls Finish. It must call Close.
func (r *Reader) Place(ctx context.Context, to Client, extents Extents) *Placing {
	p := to.Placer
	x := &Placing{r: r, to: to, p: p, selective: p.Selective(), left: newUnplaced(), limits: p.PlacementLimits(), nodes: map[ident.Node]*placingNode{}}
	x.ctx, x.cancel = context.WithCancel(ctx)
	x.room = semaphore.NewWeighted(max(placesPerRead*shard.MaxPlacement, x.limits.InFlightBytes, x.limits.BatchBytes))
	x.probing = semaphore.NewWeighted(1)
	go func() {
		defer close(x.left.added)
		x.err = x.plan(extents)
		x.running.Wait()
	}()
	return x
}

// Finish sends what is not placed, and returns when every byte has been delivered.
func (x *Placing) Finish() error {
	d := x.r.NewDownload(x.to)
	d.placer, d.added = x.p, x.left.added
	for range x.left.added {
		if err := d.Stream(x.ctx, x.left.pop); err != nil {
			return err
		}
	}
	return x.err
}

// Close ends the read, and waits for its calls of the Placer.
func (x *Placing) Close() {
	x.cancel()
	for open := true; open; {
		_, open = <-x.left.added
	}
	x.r.recent.release(x.held)
	x.held = nil
}

func (x *Placing) plan(extents Extents) error {
	for {
		next, err := extents(x.ctx)
		if err != nil {
			return err
		}
		if next.Source == nil {
			break
		}
		if err := x.planExtent(next); err != nil {
			return err
		}
	}
	for _, node := range x.nodes {
		x.flush(node)
	}
	return nil
}

// planExtent cuts an extent into runs, and places or queues each. A run lies in one destination and
// in one slot of the cache, so that all readers of hot bytes fetch the same windows.
func (x *Placing) planExtent(rest Extent) error {
	failed := make([]atomic.Bool, rest.Source.g.K)
	slot := wideWindow * slabBody(rest.Source.g)
	for rest.N > 0 {
		x.left.awaitRoom(x.ctx)
		if err := blob.Ended(x.ctx, "blob.place"); err != nil {
			return err
		}
		offset, adjacent := x.p.Locate(rest.At, rest.N)
		run := rest
		run.N = adjacent
		fragment := run.N < min(rest.N, minSeparateBytes) // one of a batch's small, adjacent ranges
		run.N = min(run.N, slot-run.Off%slot)
		switch {
		case fragment:
			x.queue(run, shard.DetourSmall)
		case x.isHot(run):
			run.hot = true
			x.queue(run, shard.DetourHot)
		default:
			x.placeRun(run, offset, failed)
		}
		rest.skip(run.N)
	}
	return nil
}

// isHot reports whether a run should come from the cache.
func (x *Placing) isHot(run Extent) (hot bool) {
	if !x.selective || x.r.cache.limit == 0 {
		return false
	}
	x.held, hot = x.r.recent.visit(run, x.held)
	return hot || x.r.cache.holdsMost(run)
}

// queue leaves an extent to the gateway.
func (x *Placing) queue(extent Extent, why shard.Detour) {
	x.p.CountDetour(why, extent.N)
	x.left.push(extent)
}

// placeRun places a run at offset in the client's memory, and queues what nodes cannot place.
func (x *Placing) placeRun(run Extent, offset int64, failed []atomic.Bool) {
	src := run.Source
	jobs, why := x.shardJobs(run, offset, failed)
	if why != shard.NoDetour {
		x.queue(run, why)
		return
	}
	slab, end := slabBody(src.g), run.Off+run.N
	for win := (window{run.Off, 0}); win.off < end; win.off += win.n {
		win.n = min(end, (win.off/slab+1)*slab) - win.off
		for i, job := range jobs {
			job.p = placement(src, i, job.holder, win, win.off/slab*blob.SlabBytes, offset-run.Off)
			switch {
			case job.p == nil:
			case job.detour() != shard.NoDetour:
				x.fallBack(job)
			default:
				x.add(job)
			}
		}
	}
}

// shardJobs returns a job, still without its placement, for each data shard that the run needs. It
// returns a detour instead if one shard cannot be placed and placing the others would gain nothing:
// to decode a shard, the gateway has to read them anyway, and small cells are too costly to fetch
// one by one.
func (x *Placing) shardJobs(run Extent, offset int64, failed []atomic.Bool) ([]placeJob, shard.Detour) {
	src := run.Source
	if blob.SlabBytes%int64(src.g.CellSize) != 0 { // a slab holds whole cells
		return nil, shard.DetourFailed
	}
	ts, now := x.r.holders(src), time.Now()
	jobs := make([]placeJob, src.g.K)
	refusal, anyPlaced := shard.NoDetour, false
	for i := range jobs {
		if lo, hi := src.g.ShardRange(i, run.Off, run.N); lo == hi {
			continue
		}
		holder := x.r.healthyHolder(src, ts, i, now)
		if holder == nil {
			return nil, shard.DetourDegraded
		}
		jobs[i] = placeJob{holder: holder, node: x.node(holder.Node), run: run, offset: offset,
			failed: &failed[i], avoided: !x.p.Places(holder.Node)}
		if why := jobs[i].detour(); why != shard.NoDetour {
			refusal = why
		} else {
			anyPlaced = true
		}
	}
	if anyPlaced && src.g.CellSize >= minSeparateBytes {
		return jobs, shard.NoDetour
	}
	return jobs, refusal
}

// placement returns what holder has to place of data shard i in a window, or nil. The window lies
// in the slab whose shard bytes begin at lo. shift turns a body offset into one of the client's memory.
func placement(src *Source, i int, holder *blob.Target, win window, lo, shift int64) *shard.Placement {
	var p shard.Placement
	first, end := int64(-1), int64(0)
	type run struct{ shardOff, off, n int64 }
	var runs [shard.MaxPieces]run
	k := 0
	for b := range src.g.ShardBody(i, lo, lo+blob.SlabBytes) {
		from, to := max(b.BodyOff, win.off), min(b.BodyOff+int64(b.Len), win.off+win.n)
		if from >= to {
			continue
		}
		at := b.ShardOff + from - b.BodyOff
		if first < 0 {
			first = at / shard.BlockSize * shard.BlockSize
		}
		end = at + to - from
		runs[k] = run{at, from, to - from}
		k++
	}
	if k == 0 {
		return nil
	}
	end = min(src.g.ShardLen(), (end+shard.BlockSize-1)/shard.BlockSize*shard.BlockSize)
	ref := holder.Ref
	p.Read = shard.ReadRequest{Ref: ref, Offset: uint64(first), Length: uint64(end - first),
		Digest: src.Blob.Digests[ref.Index]}
	p.Pieces = make([]shard.Piece, k)
	for j, r := range runs[:k] {
		p.Pieces[j] = shard.Piece{At: uint32(r.shardOff - first), Len: uint32(r.n), Window: uint32(r.off + shift)}
	}
	return &p
}
