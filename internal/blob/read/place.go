package read

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/blob"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// placesPerRead bounds the concurrent placements of one read, unless a BatchPlacer asks for more.
// Each has at most blob.SlabBytes of one shard, which is what shard.MaxPlacement allows.
const placesPerRead = 16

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

// placing is one read by direct placement.
//
// Bytes that pass through the gateway cross the network twice. So the holder of each healthy data
// shard writes its cells to the client, and the gateway sends only what was not placed. One
// goroutine runs the read, and each batch of placements has another.
type placing struct {
	r   *Reader
	p   Placer
	ctx context.Context

	batchSize int                       // 1 unless p is a BatchPlacer
	batches   map[ident.Node][]placeJob // not full yet
	room      *semaphore.Weighted       // placements under way
	running   sync.WaitGroup

	mu struct {
		sync.Mutex
		left []unplaced     // in the order in which they were found
		at   map[leftAt]int // where in left
	}
}

// unplaced is what has to be written instead: the body bytes of some data shards in a run of a blob.
type unplaced struct {
	src    *Source
	off, n int64  // of the run in the blob's body
	at     int64  // of the run in the range
	shards uint32 // a bit for each
}

// leftAt tells runs apart; shards of one run are written together.
type leftAt struct {
	src *Source
	off int64
}

const allShards = 1<<32 - 1

// Place delivers the extents to p. Invariant: every byte is placed by a node that has confirmed it,
// or is written here afterwards.
func (r *Reader) Place(ctx context.Context, p Placer, extents Extents) error {
	x := &placing{r: r, p: p, ctx: ctx, batchSize: 1, batches: map[ident.Node][]placeJob{}}
	inFlight := 0
	if b, ok := p.(BatchPlacer); ok {
		x.batchSize, inFlight = b.PlacementLimits()
	}
	x.room = semaphore.NewWeighted(int64(max(placesPerRead, inFlight, x.batchSize)))
	x.mu.at = map[leftAt]int{}
	next, err := extents(ctx)
	for at := int64(0); err == nil && next.Source != nil && ctx.Err() == nil; next, err = extents(ctx) {
		x.placeExtent(next.Source, next.Off, next.N, at)
		at += next.N
	}
	if err == nil {
		for _, jobs := range x.batches {
			x.start(jobs)
		}
	}
	x.running.Wait()
	if err == nil {
		err = ctx.Err()
	}
	for _, u := range x.mu.left {
		if err != nil {
			return oerr.Wrap("blob.place", err)
		}
		err = x.write(u)
	}
	return err
}

// placeExtent starts the placements of bytes [off, off+n) of a blob, which begin at at of the range.
func (x *placing) placeExtent(src *Source, off, n, at int64) {
	holders, ok := x.holders(src, off, n)
	if !ok {
		x.leave(unplaced{src, off, n, at, allShards})
		return
	}
	failed := make([]atomic.Bool, len(holders))
	slab := blob.SlabBytes / int64(src.g.CellSize) * src.g.StripeSize()
	for win := (window{off, 0}); win.off < off+n; win.off += win.n {
		win.n = min(off+n, (win.off/slab+1)*slab) - win.off
		lo := win.off / slab * blob.SlabBytes
		for i, h := range holders {
			p := x.placement(src, i, h, win, lo, at-off)
			if p == nil {
				continue
			}
			u := unplaced{src, win.off, win.n, at + win.off - off, 1 << i}
			x.add(placeJob{p: p, holder: h, fallback: u, failed: &failed[i]})
		}
	}
}

// place has t place p, or the next healthy holder of the slot if that fails. It reports success.
// A Placer does not tell a missing shard from other refusals.
func (x *placing) place(src *Source, t *blob.Target, p *shard.Placement) bool {
	for {
		err := x.p.Place(x.ctx, t.Node, p)
		if oerr.Is(err, oerr.Unavailable) { // else it may have been the client that did not answer
			t.Health.Failed(err, time.Now())
		}
		if err == nil || t.Next == nil || x.r.rank(src, t.Next, time.Now()) > rankGood {
			return err == nil
		}
		t = t.Next
		next := *p
		next.Read.Ref = t.Ref
		p = &next
	}
}

// holders returns the healthy holder of each data shard. It reports false if a needed one has none.
func (x *placing) holders(src *Source, off, n int64) ([]*blob.Target, bool) {
	if blob.SlabBytes%int64(src.g.CellSize) != 0 {
		return nil, false // a run of a slab's size would hold parts of cells
	}
	ts, now := x.r.holders(src), time.Now()
	holders := make([]*blob.Target, src.g.K)
	for i := range holders {
		holders[i] = x.r.healthyHolder(src, ts, i, now)
		if lo, hi := src.g.ShardRange(i, off, n); lo < hi && holders[i] == nil {
			return nil, false
		}
	}
	return holders, true
}

// placement returns what holder has to place of data shard i in a window, or nil. The window lies
// in the slab whose shard bytes begin at lo. shift turns a body offset into one of the range.
func (x *placing) placement(src *Source, i int, holder *blob.Target, win window,
	lo, shift int64) *shard.Placement {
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

func (x *placing) leave(u unplaced) {
	x.mu.Lock()
	defer x.mu.Unlock()
	key := leftAt{u.src, u.off}
	if i, ok := x.mu.at[key]; ok {
		x.mu.left[i].shards |= u.shards
		return
	}
	x.mu.at[key] = len(x.mu.left)
	x.mu.left = append(x.mu.left, u)
}

// write writes what was not placed, as any other read would.
func (x *placing) write(u unplaced) error {
	if u.shards == allShards {
		if err := x.p.At(u.at); err != nil {
			return err
		}
		rest := Extent{u.src, u.off, u.n}
		return x.r.NewDownload(x.p).Stream(x.ctx, func(context.Context) (next Extent, _ error) {
			next, rest = rest, Extent{}
			return next, nil
		})
	}
	// The window is narrowed to the bytes that are missing.
	lo, hi, pos := int64(-1), int64(0), u.off
	for piece := range u.src.g.Plan(u.off, u.n) {
		if u.shards>>piece.Shard&1 == 1 {
			if lo < 0 {
				lo = pos
			}
			hi = pos + int64(piece.Len)
		}
		pos += int64(piece.Len)
	}
	if lo < 0 {
		return errors.New("blob.place: a run without bytes of the shard that was to place them")
	}
	f, err := x.r.withNewestMap(x.ctx, func() (f *fetch, err error) {
		f = x.r.newFetch(u.src, window{lo, hi - lo})
		if f.main, err = x.r.Windows.Get(x.ctx, f.bufferSize(), x.r.AdmitTimeout); err != nil {
			return nil, err
		}
		return f, f.fill(x.ctx)
	})
	if err != nil {
		return err
	}
	defer f.release()
	return f.writeSome(x.p, u.shards, u.at+lo-u.off)
}

// writeSome writes the window's bytes that lie in the given shards. at is its offset in the range.
func (f *fetch) writeSome(p Placer, shards uint32, at int64) error {
	for piece := range f.src.g.Plan(f.win.off, f.win.n) {
		if shards>>piece.Shard&1 == 1 {
			if err := p.At(at); err != nil {
				return err
			}
			if _, err := p.Write(f.bytes(piece)); err != nil {
				return err
			}
		}
		at += int64(piece.Len)
	}
	return nil
}
