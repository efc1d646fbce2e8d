package object

import (
	"objstore/erasure"
	"objstore/shard"
)

// A window at level n is a slab halved n times. Reads over RDMA also use negative levels, which double it:
// their CPU cost is mostly messages and wake-ups for each window.
const (
	wideLevel = -2
	maxWindow = 16 << 20 // body bytes
)

// window is a run of body bytes that is fetched at one time.
type window struct{ off, n int64 }

// halve returns half a window of size bytes, or size itself where that is the least. Halves end where stripes and cells do
// as long as that is possible, so that few shards hold a window.
func halve(g erasure.Geometry, size int64) int64 {
	stripe, cell := g.StripeSize(), int64(g.CellSize)
	switch {
	case size <= leastWindow || size <= stripe && cell < leastWindow:
		return size
	case size > stripe:
		return max(1, size/stripe/2) * stripe
	case size > cell:
		return max(1, size/cell/2) * cell
	}
	return size / 2
}

func slabBody(g erasure.Geometry) int64 { return slabStripes(g) * g.StripeSize() }

// halvings returns how often a slab can be halved.
func halvings(g erasure.Geometry) (n int) {
	for size, half := int64(0), slabBody(g); size != half; n++ {
		size, half = half, halve(g, half)
	}
	return n - 1
}

// windowAt returns the window of [off, end) that begins at off: to the end of its slab, or of the part of it that level
// halvings leave.
func windowAt(g erasure.Geometry, off, end int64, level int) window {
	size, stripe := slabBody(g), g.StripeSize()
	if level < 0 {
		size <<= -level
	}
	for range level {
		size = halve(g, size)
	}
	from := int64(0) // where windows of this size begin to be counted
	if size < stripe {
		from = off / stripe * stripe
		end = min(end, from+stripe)
	}
	if cell := int64(g.Cell(off / stripe)); size < stripe && size <= int64(g.CellSize) { // the last stripe has its own
		from += (off - from) / cell * cell
		end = min(end, from+cell)
	}
	return window{off, min(end, from+((off-from)/size+1)*size) - off}
}

// firstLevel returns the level of the largest window to try next. A wide window must leave room for rebuilding.
func (r *reading) firstLevel(g erasure.Geometry) int {
	if _, rdma := r.w.(shard.DMA); !rdma || r.level > 0 {
		return r.level
	}
	for level := wideLevel; level < 0; level++ {
		rebuild := int64(shard.BufSize(slabSize(g) << -level))
		if slabBody(g)<<-level <= maxWindow && rebuild > 0 && rebuild <= r.e.admit.rebuild.size/2 {
			return level
		}
	}
	return 0
}
