package object

import "objstore/erasure"

const (
	maxSlabWidth    = 4 // ordinary slabs: as much of a shard as a writer offers at once
	wideSlabsPerPut = 2 // one is filled while the other is sent
)

// slabSlots returns how many slabs of this width a put may have at one time.
func slabSlots(g erasure.Geometry, width int64) int {
	if width == 1 {
		return int(min(slabCount(g), slabsPerPut))
	}
	return int(min((slabCount(g)+width-1)/width, wideSlabsPerPut))
}

// slabWidth returns the size of a put's slabs, in ordinary slabs. Whatever its size, a slab costs each shard
// an offer, an answer and a drive write. So a body that arrives by RDMA, at a pace that this node
// sets, gets the widest slabs that leave half the memory free, even if a hung drive keeps them.
func (e *Engine) slabWidth(g erasure.Geometry, in *intake) int64 {
	gate := e.admit.put.bulk
	if !in.pulled {
		return 1
	}
	for width := int64(maxSlabWidth); width > 1; width /= 2 {
		if weight, fits := slabMemory(g, width); fits && wideSlabsPerPut*weight < gate.size/2 && gate.used.Load()+weight <= gate.size/2 {
			return min(width, slabCount(g))
		}
	}
	return 1
}

// extraSlab admits the memory of one more slab if it is free, and otherwise returns nil. Wide slabs
// leave half the memory to other puts, unless a slow drive holds the slabs that this one has.
func (a *attempt) extraSlab() *lease {
	gate, weight := a.e.admit.put.bulk, a.slabWeight()
	if a.width > 1 && !a.stalled && gate.used.Load()+weight >= gate.size/2 {
		return nil
	}
	return gate.try(a.lease.caller, weight)
}

// slabWeight is the memory of one of the attempt's slabs.
func (a *attempt) slabWeight() int64 {
	weight, _ := slabMemory(a.g, a.width)
	return weight
}
