package read

import (
	"math/bits"

	"objstore/blob"
	"objstore/erasure"
	"objstore/shard"
)

// Sizes of windows, in body bytes.
const (
	minWindow    = shard.BlockSize // for a slow client
	queuedWindow = 256 << 10       // the most that a read waits for; larger ones must be free
	MaxWindow    = 16 << 20        // also the pool's largest buffer
	windowParts  = 4               // a window gets at most 1/windowParts of what a user may take
	// wideWindow is how many slabs a window may have over RDMA, where the CPU cost is mostly the
	// messages and wake-ups of each window.
	wideWindow = 4
)

// window is a run of body bytes that is fetched at one time.
type window struct{ off, n int64 }

func slabBody(g erasure.Geometry) int64 { return blob.SlabStripes(g) * g.StripeSize() }

func floorPowerOfTwo(n int64) int64 { return 1 << (bits.Len64(uint64(n)) - 1) }

// windowAt returns a window of at most size bytes at the start of x. Windows end where stripes,
// cells and blocks do, so that few shards hold one, and so that readers of a blob can share them.
func windowAt(x Extent, size int64) window {
	g := x.Source.g
	from := int64(0) // windows are counted from here
	end := x.Off + x.N
	if stripe := g.StripeSize(); size >= stripe {
		size = floorPowerOfTwo(size/stripe) * stripe
	} else {
		from = x.Off / stripe * stripe
		end = min(end, from+stripe)
		if cell := int64(g.Cell(x.Off / stripe)); size >= cell {
			size = size / cell * cell
		} else {
			from += (x.Off - from) / cell * cell
			end, size = min(end, from+cell), floorPowerOfTwo(size)
		}
	}
	return window{x.Off, min(end, from+((x.Off-from)/size+1)*size) - x.Off}
}

// largestWindow returns the size of a blob's windows for a client that keeps up. There must be a
// buffer for decoding one, and that of a wide window must leave room for others.
func (r *Reader) largestWindow(g erasure.Geometry, wide bool) int64 {
	stripes, cell := blob.SlabStripes(g), int64(g.CellSize)
	fits := func(stripes, limit int64) bool { return blob.SizeOf(int(stripes*cell)*g.N()) <= limit }
	for widest := wideWindow * stripes; wide && stripes < widest; stripes *= 2 {
		if !fits(2*stripes, min(MaxWindow, r.Decoding.Bulk.Capacity()/2)) {
			break
		}
	}
	for stripes > 0 && !fits(stripes, MaxWindow) { // with more than 16 shards
		stripes /= 2
	}
	return max(stripes*g.StripeSize(), cell/2)
}

// loaded is a window of a blob in memory, or on its way there. Several readers may share it.
type loaded struct {
	window
	done chan struct{} // closed when the fetch has ended

	// Set before done is closed, unless the fetch failed.
	pieces   [][]byte // the verified body bytes, in order
	main     *blob.Buffer
	decoding *blob.Buffer // nil unless some pieces lie in it; such a window has one reader

	cache *windowCache // nil for a window that is not shared
	cacheState
}

func newLoaded(win window) *loaded { return &loaded{window: win, done: make(chan struct{})} }

// complete takes over the memory of a successful fetch.
func (w *loaded) complete(f *fetch) *loaded {
	w.main, w.decoding = f.main, f.decoding
	w.pieces = make([][]byte, 0, int(w.n)/f.src.g.CellSize+f.regions)
	for p := range f.src.g.Plan(w.off, w.n) {
		w.pieces = append(w.pieces, f.bytes(p))
	}
	w.pieces = joinAdjacent(w.pieces, w.main.B)
	close(w.done)
	return w
}

// joinAdjacent returns pieces as one if they follow each other from the start of buf, as the cells
// of one stripe do. A small body is then sent without being gathered first.
func joinAdjacent(pieces [][]byte, buf []byte) [][]byte {
	n := 0
	for _, p := range pieces {
		if n == len(buf) || &p[0] != &buf[n] {
			return pieces
		}
		n += len(p)
	}
	return append(pieces[:0], buf[:n])
}

// fail tells the window's readers to fetch it themselves. No reader inherits another's error.
func (w *loaded) fail() {
	w.forget()
	close(w.done)
}

// ready reports whether the bytes have arrived.
func (w *loaded) ready() bool {
	select {
	case <-w.done:
		return w.main != nil
	default:
		return false
	}
}

// bytes returns the n body bytes at off, which lie inside the window. Do not change the result.
func (w *loaded) bytes(off, n int64) (pieces [][]byte) {
	if n == w.n {
		return w.pieces
	}
	at := w.off
	for _, p := range w.pieces {
		if lo, hi := max(off-at, 0), min(off+n-at, int64(len(p))); lo < hi {
			pieces = append(pieces, p[lo:hi])
		}
		at += int64(len(p))
	}
	return pieces
}

// release ends one reader's use. The reader that fetches the window calls it only after done.
func (w *loaded) release() {
	if w.cache == nil || !w.cache.keeps(w) {
		release(&w.main, &w.decoding)
	}
}

// release releases and forgets the buffers that are not nil.
func release(buffers ...**blob.Buffer) {
	for _, b := range buffers {
		if *b != nil {
			(*b).Release()
			*b = nil
		}
	}
}
