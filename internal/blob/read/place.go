package read

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/blob"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/shard"
)

// placesPerRead bounds the concurrent placements of one read, unless a BatchPlacer asks for more.
// Each has at most blob.SlabBytes of one shard, which is what shard.MaxPlacement allows.
const placesPerRead = 16

// A placement costs its node a message, an initiator and a closing READ. Below these sizes, in bytes,
// the gateway's small reads are cheaper.
const (
	minPlacedRange    = 1 << 20
	minPlacedPerShard = 256 << 10
)

// Placer is a writer to whose memory the nodes that hold the bytes can write directly.
type Placer interface {
	io.Writer
	// Place has node read, verify and place p. Window offsets count from the range's first byte.
	// Calls are concurrent. After an error the pieces are written instead, although the node may
	// still be putting the same bytes there.
	Place(ctx context.Context, node ident.Node, p *shard.Placement) error
	// At makes off the place of the next byte written, counted from the range's first.
	At(off int64) error
}

// ClientPlacer is a BatchPlacer for the memory of an RDMA client. Its placements have the offsets
// that Locate returns, and At counts the bytes of the response.
type ClientPlacer interface {
	BatchPlacer
	// Selective reports whether the gateway should send what it serves better: small ranges, hot
	// bytes and those of a slow drive. Otherwise everything is placed that can be.
	Selective() bool
	// Places reports whether node is likely to reach the client.
	Places(node ident.Node) bool
	// StopPlacing tells the nodes to end this response's placements. It does not wait.
	StopPlacing()
	// Locate returns where byte at of the response belongs in the client's memory, and how many of
	// the n bytes from there on are adjacent, at least one. It may be called during a write.
	Locate(at, n int64) (offset, adjacent int64)
	// WriteSpansAt is shard.GatherWriter's WriteSpans, with each span's position in the response.
	WriteSpansAt(spans []shard.Span, at []int64) error
}

// WorthPlacing reports whether p wants a range of n bytes placed, whose blobs are like b.
func WorthPlacing(p Placer, b *metadata.Blob, n int64) bool {
	if c, ok := p.(ClientPlacer); !ok || !c.Selective() {
		return true
	}
	return b != nil && n >= minPlacedRange &&
		(b.CellSize >= minPlacedPerShard || n >= int64(b.K)*minPlacedPerShard)
}

// Placing is one read by direct placement.
//
// Bytes that pass through the gateway cross the network twice. So the holder of each healthy data
// shard writes its cells to the client. One goroutine plans that, and each batch of placements has
// another. Whatever is hot, degraded or refused goes into a queue, which the caller sends meanwhile
// as an ordinary download.
//
// Invariant: every byte is placed by a node that has confirmed it, or is queued exactly once.
type Placing struct {
	r         *Reader
	p         Placer
	client    ClientPlacer // p, or nil
	selective bool
	left      *unplaced

	ctx        context.Context
	cancel     context.CancelFunc
	orders     context.Context // ends early if the read is hedged
	stopOrders context.CancelFunc
	room       *semaphore.Weighted // placements under way
	probing    *semaphore.Weighted // one late batch at a time asks its drives
	running    sync.WaitGroup

	// These belong to the planner until it closes left.added.
	batchSize int                       // 1 unless p is a BatchPlacer
	batches   map[ident.Node][]placeJob // not full yet
	held      []*recentRun
	err       error
}

// Place starts to deliver each extent to its position. The caller may write other bytes to p until
// it calls Finish. It must call Close.
func (r *Reader) Place(ctx context.Context, p Placer, extents Extents) *Placing {
	x := &Placing{r: r, p: p, left: newUnplaced(), batchSize: 1, batches: map[ident.Node][]placeJob{}}
	x.ctx, x.cancel = context.WithCancel(ctx)
	x.orders, x.stopOrders = context.WithCancel(x.ctx)
	x.client, _ = p.(ClientPlacer)
	x.selective = x.client != nil && x.client.Selective()
	inFlight := 0
	if b, ok := p.(BatchPlacer); ok {
		x.batchSize, inFlight = b.PlacementLimits()
	}
	x.room = semaphore.NewWeighted(int64(max(placesPerRead, inFlight, x.batchSize)))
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
	d := x.r.NewDownload(x.p)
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
	for _, jobs := range x.batches {
		x.start(jobs)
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
		run, offset := rest, rest.At
		if x.client != nil {
			offset, run.N = x.client.Locate(rest.At, rest.N)
		}
		fragment := run.N < min(rest.N, minPlacedPerShard) // one of a batch's small, adjacent ranges
		run.N = min(run.N, slot-run.Off%slot)
		run.hot = !fragment && x.isHot(run)
		if fragment || run.hot || !x.placeRun(run, offset, failed) {
			x.left.push(run)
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

// placeRun places a run at offset in the client's memory, and queues the cells of nodes that cannot
// do so. It reports false, having done neither, if the gateway should send the whole run.
func (x *Placing) placeRun(run Extent, offset int64, failed []atomic.Bool) bool {
	src := run.Source
	holders, refused, ok := x.holders(run, failed)
	if !ok {
		return false
	}
	slab, end := slabBody(src.g), run.Off+run.N
	for win := (window{run.Off, 0}); win.off < end; win.off += win.n {
		win.n = min(end, (win.off/slab+1)*slab) - win.off
		for i, h := range holders {
			p := placement(src, i, h, win, win.off/slab*blob.SlabBytes, offset-run.Off)
			switch job := (placeJob{p: p, holder: h, run: run, offset: offset, failed: &failed[i]}); {
			case p == nil:
			case refused>>i&1 == 1:
				x.fallBack(job)
			default:
				x.add(job)
			}
		}
	}
	return true
}

// holders returns the holder of each data shard that the run needs, and a bit for each that will
// not place it. It reports false if placing the others would gain nothing: to decode a shard, the
// gateway has to read them anyway, and small cells are too costly to fetch one by one.
func (x *Placing) holders(run Extent, failed []atomic.Bool) (_ []*blob.Target, refused uint32, ok bool) {
	src := run.Source
	if x.orders.Err() != nil || blob.SlabBytes%int64(src.g.CellSize) != 0 { // a slab holds whole cells
		return nil, 0, false
	}
	ts, now := x.r.holders(src), time.Now()
	holders := make([]*blob.Target, src.g.K)
	for i := range holders {
		if lo, hi := src.g.ShardRange(i, run.Off, run.N); lo == hi {
			continue
		}
		switch holders[i] = x.r.healthyHolder(src, ts, i, now); {
		case holders[i] == nil:
			return nil, 0, false
		case failed[i].Load() || (x.client != nil && !x.client.Places(holders[i].Node)):
			refused |= 1 << i
		default:
			ok = true
		}
	}
	return holders, refused, ok && (refused == 0 || src.g.CellSize >= minPlacedPerShard)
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
