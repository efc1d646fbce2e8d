package object

import (
	"objstore/erasure"
	"objstore/shard"
)

// Large bodies that travel by RDMA use slabs and read windows of twice the usual size. Their CPU cost is mostly messages
// and wake-ups, which this halves. Four times the size was no cheaper, because of cache misses.
const (
	wideFactor = 2
	wideFrom   = 8 // slabs of a body; shorter bodies gain more from pipelining
)

// wideWeight returns the memory of a wide slab, or 0 if the blob is too short or the slab too large for a buffer.
func wideWeight(g erasure.Geometry) int64 {
	if slabCount(g) < wideFrom {
		return 0
	}
	return int64(shard.BufSize(wideFactor * slabSize(g)))
}

// slabWidth returns the size of a put's slabs, in ordinary slabs. They are wide only while half the memory stays free.
func (e *Engine) slabWidth(g erasure.Geometry, in *intake) int64 {
	gate, weight := e.admit.put.bulk, wideWeight(g)
	if !in.pulled || weight == 0 || gate.used.Load()+slabsPerPut*weight > gate.size/2 {
		return 1
	}
	return wideFactor
}

// slabWeight is the memory of one of the attempt's slabs.
func (a *attempt) slabWeight() int64 { return poolClass(int(a.width) * slabSize(a.g)) }
